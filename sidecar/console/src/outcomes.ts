// Words for how a job has ended. Only a job that a consumer has completed is called processed.
import type { GroupOutcome } from "./api-types.ts"
import { DEFAULT_GROUP, groupName, time } from "./format.ts"
import { person } from "./people.ts"

type Outcome = GroupOutcome["outcome"]

export interface Ending {
    outcome?: Outcome
    /** Null if the group may have ignored the event before queen recorded that. */
    ignored?: boolean | null
    group?: string
    endedBy?: string | null
    endedAt?: string | null
}

const OUTCOMES: Record<NonNullable<Outcome> | "ignored", { word: string; color?: "dead" | "hold" | "open"; meaning?: string }> = {
    completed: { word: "processed" },
    ignored: { word: "ignored", color: "open", meaning: "The group had no handler for its type." },
    cancelled: { word: "cancelled", color: "hold", meaning: "It gets no further attempt." },
    skipped: { word: "skipped", color: "hold", meaning: "The group has passed it without processing it, for example in a move." },
    expired: { word: "expired", color: "hold", meaning: "Its time ran out before a consumer had completed it." },
    dead: { word: "dead", color: "dead", meaning: "It has failed, and gets no further attempt." },
    settled: { word: "settled", meaning: "queen does not know whether a consumer has completed it." },
}

/** The server's outcome of an ignored event is "completed". */
export const kindOf = ({ outcome, ignored }: Ending) => (ignored ? "ignored" : ignored === null ? "settled" : outcome ?? "settled")

/** Returns the word that comes before the name of the group. */
export const byOrIn = (ending: Ending) => (["completed", "ignored"].includes(kindOf(ending)) ? "by" : "in")

/** Describes the outcome of a settled job. */
export const wordsOf = (ending: Ending) => OUTCOMES[kindOf(ending)]

/** Returns "Processed by billing", or "Cancelled in billing by ada". The default group is not named. */
export function endingTitle(ending: Ending): string {
    const { group = DEFAULT_GROUP, endedBy } = ending
    const { word } = wordsOf(ending)
    const where = group === DEFAULT_GROUP ? "" : ` ${byOrIn(ending)} ${groupName(group)}`
    return `${word.charAt(0).toUpperCase()}${word.slice(1)}${where}${endedBy ? ` by ${person(endedBy)}` : ""}`
}

/** Returns "Cancelled by ada at 14:02:11." */
export const endingSentence = (ending: Ending) => `${endingTitle(ending)}${ending.endedAt ? ` at ${time(ending.endedAt)}` : ""}.`
