import { useLayoutEffect, useRef } from "preact/hooks"
import type { Paging } from "../load.ts"

/** The buttons below a list that lead to its other pages. */
export function Pager({ of: { page, previous, next }, nextTitle = "Next page" }: { of: Paging; nextTitle?: string }) {
    const buttons = useRef<HTMLParagraphElement>(null)
    const shown = useRef(page)
    useLayoutEffect(() => {
        // The user is at the end of the list, and reads the new page from its beginning.
        if (shown.current !== page) buttons.current?.parentElement?.scrollIntoView()
        shown.current = page
    }, [page])
    if (!previous && !next) return null
    return <p class="actions" ref={buttons}>
        <button type="button" disabled={!previous} onClick={previous}>Previous page</button>
        <button type="button" disabled={!next} onClick={next}>{nextTitle}</button>
        <small role="status">Page {page + 1}</small>
    </p>
}
