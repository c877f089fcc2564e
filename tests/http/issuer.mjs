// Makes keys and signs tokens with Node's crypto, which shares no code for tokens with the sidecar.
// The argument is a JSON list of claims. Prints, for each algorithm, the public key as `jwk` and `pem`, and a token for each
// element of the list. The algorithm's name is also the id of its key.
import { constants, createPublicKey, generateKeyPairSync, sign } from "node:crypto"

const encode = value => Buffer.from(JSON.stringify(value)).toString("base64url")

/** Goes through PEM, so that the keys are independent of the job that made them, whose lock can block an export. */
function generate(type, options) {
    const { publicKey, privateKey } = generateKeyPairSync(type, {
        ...options,
        publicKeyEncoding: { format: "pem", type: "spki" },
        privateKeyEncoding: { format: "pem", type: "pkcs8" },
    })
    return { publicKey: createPublicKey(publicKey), privateKey }
}

/** Returns a pair whose x begins with a zero byte, which some issuers leave out. One pair in 256 has that. */
function elliptic(namedCurve) {
    for (;;) {
        const pair = generate("ec", { namedCurve })
        if (Buffer.from(pair.publicKey.export({ format: "jwk" }).x, "base64url")[0] === 0) return pair
    }
}

const rsa = generate("rsa", { modulusLength: 2048 })
const pss = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST }
const ecdsa = { dsaEncoding: "ieee-p1363" }
const algorithms = [
    ...[256, 384, 512].flatMap(bits => [[`RS${bits}`, `sha${bits}`, rsa], [`PS${bits}`, `sha${bits}`, rsa, pss]]),
    ["ES256", "sha256", elliptic("P-256"), ecdsa],
    ["ES384", "sha384", generate("ec", { namedCurve: "P-384" }), ecdsa],
    ["ES512", "sha512", generate("ec", { namedCurve: "P-521" }), ecdsa],
    ["EdDSA", null, generate("ed25519")],
    ["Ed25519", null, generate("ed25519")],
]

/** Returns a key with its numbers changed by `change`, and written in padded standard base64. */
function respelt(jwk, change) {
    const numbers = ["n", "e", "x", "y"].filter(name => name in jwk)
    const changed = numbers.map(name => [name, change(Buffer.from(jwk[name], "base64url")).toString("base64")])
    return { ...jwk, ...Object.fromEntries(changed) }
}

const issued = {}
for (const [alg, hash, { publicKey, privateKey }, options] of algorithms) {
    const tokens = JSON.parse(process.argv[2]).map(claims => {
        const message = `${encode({ alg, typ: "JWT", kid: alg })}.${encode(claims)}`
        return `${message}.${sign(hash, Buffer.from(message), { key: privateKey, ...options }).toString("base64url")}`
    })
    const jwk = { ...publicKey.export({ format: "jwk" }), kid: alg, use: "sig" }
    issued[alg] = {
        tokens,
        jwk,
        pem: publicKey.export({ format: "pem", type: "spki" }),
        padded: respelt(jwk, bytes => bytes),
        withSignByte: respelt(jwk, bytes => Buffer.concat([Buffer.of(0), bytes])),
        withoutZeros: respelt(jwk, bytes => bytes.subarray(bytes.findIndex(byte => byte !== 0))),
    }
}
console.log(JSON.stringify(issued))
