import type { ComponentChildren } from "preact"
import { useLayoutEffect, useRef, useState } from "preact/hooks"
import { Problem } from "./basics.tsx"

interface ConfirmProps {
    title: string
    /** Names what the button does. */
    button: string
    /** Without an action, the button only closes the dialog. The dialog stays until the action ends, so await its `Reload`. */
    action?: (fields: Record<string, string>) => Promise<unknown>
    close: () => void
    disabled?: boolean
    children?: ComponentChildren
}

/** A dialog that says what will happen. Closing it changes nothing. */
export function Confirm({ title, button, action, close, disabled, children }: ConfirmProps) {
    const dialog = useRef<HTMLDialogElement>(null)
    const [busy, setBusy] = useState(false)
    const [error, setError] = useState("")
    useLayoutEffect(() => {
        const element = dialog.current!
        element.showModal()
        // Closing the dialog returns the focus to the button that has opened it.
        return () => element.close()
    }, [])
    const submit = async (event: SubmitEvent) => {
        event.preventDefault()
        const fields = Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Record<string, string>
        setBusy(true)
        setError("")
        try {
            await action?.(fields)
            close()
        } catch (failure) {
            setError((failure as Error).message)
            setBusy(false)
        }
    }
    return <dialog ref={dialog} aria-labelledby="confirm-title" onCancel={close}>
        <form onSubmit={submit}>
            <h2 id="confirm-title">{title}</h2>
            {children}
            {error && <Problem text={error} />}
            <p class="actions">
                <button class="primary" disabled={busy || disabled}>{button}</button>
                {action && <button type="button" onClick={close}>Back</button>}
            </p>
        </form>
    </dialog>
}
