// Reads what a person has typed or pasted. The rules are those of `queen_core::input`. What is not plain goes to the
// server as text, and the server reads it or says what is wrong.

/** Characters that take no space or reorder text, as a part of a character class. */
export const INVISIBLE = String.raw`\xad\u061c\u180e\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb\u{e0000}-\u{e007f}`

const OUTER = new RegExp(String.raw`[\s\x85${INVISIBLE}]`, "u")

/** Drops what copying leaves around a name or an id: spaces, line ends and invisible characters. */
export function trimmed(text: string): string {
    const characters = [...text]
    const isInner = (character: string) => !OUTER.test(character)
    return characters.slice(Math.max(0, characters.findIndex(isInner)), characters.findLastIndex(isInner) + 1).join("")
}

/** Returns the name in a field. A stored name that the field was filled with keeps its outer spaces. */
export const typedName = (text: string, filledWith?: string) => (text === filledWith ? text : trimmed(text))

/** Returns the token in a text that was copied from a request, such as `Authorization: Bearer eyJ…`. */
export const typedToken = (text: string) => trimmed(text).replace(/^(authorization:\s*)?bearer\s+/i, "")

/** Returns plain digits as a number. `604.000` stays text, because it is 604 in English and 604000 in German. */
export const typedInteger = (text: string) => (/^-?\d{1,15}$/.test(trimmed(text)) ? Number(trimmed(text)) : text)

/** Returns digits with at most one decimal point as a number, and other text as it is. */
export const typedDecimal = (text: string) => (/^-?\d{0,15}\.?\d{1,15}$/.test(trimmed(text)) ? Number(trimmed(text)) : text)

/** Returns the usual form of a UUID in any letter case, with or without hyphens, braces or quotes. Null for other text. */
export function typedId(text: string): string | null {
    const digits = trimmed(text).toLowerCase().replace(/^\{(.*)\}$|^"(.*)"$|^'(.*)'$|^urn:uuid:(.*)$/, "$1$2$3$4").replaceAll("-", "")
    return /^[0-9a-f]{32}$/.test(digits) ? digits.replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-") : null
}

/** Returns whether a text is a time with its zone in ISO 8601. A browser may read any other time differently from the server. */
export const isInstant = (text = "") => /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/.test(text) && !Number.isNaN(Date.parse(text))
