// SHA-256 of FIPS 180-4. Producers may lack `node:crypto`, and Web Crypto is asynchronous, but `enqueue` must start its
// statement before it returns. The hash only shortens keys.

function firstPrimes(length: number): number[] {
  const primes: number[] = [];
  for (let n = 2; primes.length < length; n++) if (primes.every((prime) => n % prime !== 0)) primes.push(n);
  return primes;
}

const fractionBits = (root: number) => ((root % 1) * 2 ** 32) | 0;
const rotate = (word: number, bits: number) => (word >>> bits) | (word << (32 - bits));

type State = [number, number, number, number, number, number, number, number];

/** Returns the hash in hex. */
export function sha256(bytes: Uint8Array): string {
  const padded = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64);
  padded.set(bytes);
  padded[bytes.length] = 0x80;
  const input = new DataView(padded.buffer);
  input.setBigUint64(padded.length - 8, BigInt(bytes.length * 8));

  const primes = firstPrimes(64);
  const constants = primes.map((prime) => fractionBits(Math.cbrt(prime)));
  let hash = primes.slice(0, 8).map((prime) => fractionBits(Math.sqrt(prime))) as State;
  const words = new Int32Array(64);
  const word = (index: number) => words[index] as number;
  for (let block = 0; block < padded.length; block += 64) {
    let state = hash;
    for (const [round, constant] of constants.entries()) {
      if (round < 16) words[round] = input.getInt32(block + 4 * round);
      else words[round] = expand(word(round - 16), word(round - 15), word(round - 7), word(round - 2));
      state = compress(state, constant + word(round));
    }
    hash = hash.map((before, index) => (before + (state[index] as number)) | 0) as State;
  }
  return hash.map((part) => (part >>> 0).toString(16).padStart(8, "0")).join("");
}

function expand(a: number, b: number, c: number, d: number): number {
  return a + (rotate(b, 7) ^ rotate(b, 18) ^ (b >>> 3)) + c + (rotate(d, 17) ^ rotate(d, 19) ^ (d >>> 10));
}

function compress([a, b, c, d, e, f, g, h]: State, input: number): State {
  const first = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + input;
  const second = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
  return [(first + second) | 0, a, b, c, (d + first) | 0, e, f, g];
}
