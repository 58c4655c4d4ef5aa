/** Buttons that need a right, and the dialogs that they open. */
import type { ComponentChildren, JSX } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Failure, toFailure } from "../api.js";
import { describeRight, type Right, useMay } from "../rights.js";
import { Icon } from "./icon.js";
import { Failed, Name } from "./parts.js";
import { toast } from "./toast.js";

/** The values of a form's fields, by name. */
export type Values = Record<string, string | undefined>;

/** What a dialog gets from the button that has opened it. */
export interface Closable {
  close: () => void;
}

interface OpenerProps {
  label: string;
  /** For screen readers, if several buttons have the same label. */
  subject?: string;
  kind?: "primary" | "danger" | "small";
  dialog: (close: () => void) => JSX.Element;
}

/** A button that opens a dialog. With `missing`, it is grey and names that right instead. */
export function Opener({ label, subject, kind, dialog, missing }: OpenerProps & { missing?: Right }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const why = missing && `You need the right ${describeRight(missing)}.`;
  return (
    <>
      <button
        type="button"
        class={kind}
        title={why}
        aria-label={subject && `${label} ${subject}`}
        aria-disabled={!!why}
        onClick={() => (why ? toast(why) : setOpen(true))}
      >
        {label}
      </button>
      {isOpen && dialog(() => setOpen(false))}
    </>
  );
}

/** Makes `Opener`s for the rows of a table, which all need one right. */
export function useActions(needs: Right): (props: OpenerProps) => JSX.Element {
  const missing = useMay(needs) === false ? needs : undefined;
  return (props) => <Opener kind="small" {...props} missing={missing} />;
}

/** An `Opener` for something that needs a right. */
export function Action({ needs, ...opener }: OpenerProps & { needs: Right }): JSX.Element {
  return <Opener {...opener} missing={useMay(needs) === false ? needs : undefined} />;
}

interface FormProps {
  /** The label of the button that sends the form. */
  submit: string;
  isDangerous?: boolean;
  isBlocked?: boolean;
  onSubmit: (values: Values) => Promise<void>;
  onChange?: (values: Values) => void;
  onCancel?: () => void;
  children: ComponentChildren;
}

/** A form that shows why it was refused. */
export function Form({
  submit,
  isDangerous,
  isBlocked,
  onSubmit,
  onChange,
  onCancel,
  children,
}: FormProps): JSX.Element {
  const [state, setState] = useState<{ isBusy?: boolean; failure?: Failure }>({});
  const valuesOf = (form: HTMLFormElement): Values => Object.fromEntries(new FormData(form)) as Values;
  const change = (form: HTMLFormElement): void => {
    if (state.failure) setState({});
    onChange?.(valuesOf(form));
  };
  const send = (event: SubmitEvent): void => {
    event.preventDefault();
    if (state.isBusy || isBlocked) return;
    setState({ isBusy: true });
    onSubmit(valuesOf(event.currentTarget as HTMLFormElement)).then(
      () => setState({}),
      (error: unknown) => setState({ failure: toFailure(error) }),
    );
  };
  return (
    <form onSubmit={send} onInput={(event) => change(event.currentTarget)}>
      {children}
      {state.failure && <Failed failure={state.failure} />}
      <div class="buttons">
        {onCancel && (
          <button type="button" onClick={onCancel}>
            Cancel
          </button>
        )}
        <button
          type="submit"
          class={isDangerous ? "primary danger" : "primary"}
          aria-disabled={!!(state.isBusy || isBlocked)}
        >
          {submit}
        </button>
      </div>
    </form>
  );
}

interface DialogProps extends Omit<FormProps, "onSubmit" | "onCancel">, Closable {
  title: string;
  /** Does the work, and returns a sentence that says what was done. */
  onSubmit: (values: Values) => Promise<string>;
}

/** A form above the page. It keeps the focus until it is closed. */
export function Dialog({ title, close, onSubmit, ...form }: DialogProps): JSX.Element {
  const [dialog, id] = [useRef<HTMLDialogElement>(null), useId()];
  useLayoutEffect(() => {
    dialog.current?.showModal();
  }, [dialog]);
  // The browser then returns the focus to the button.
  const end = (): void => dialog.current?.close();
  const submit = async (values: Values): Promise<void> => {
    toast(await onSubmit(values));
    end();
  };
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={close}>
      <h2 id={id}>
        <Name text={title} />
      </h2>
      <Form {...form} onSubmit={submit} onCancel={end} />
      <button type="button" class="close" aria-label="Close" onClick={end}>
        <Icon name="close" />
      </button>
    </dialog>
  );
}

/** An input with its label, and a hint below it. */
export function Field({
  label,
  hint,
  children,
}: {
  label: string;
  hint?: ComponentChildren;
  children: ComponentChildren;
}): JSX.Element {
  return (
    <div class="field">
      {/* biome-ignore lint/a11y/noLabelWithoutControl: the control is among the children */}
      <label>
        <span>{label}</span>
        {children}
      </label>
      {hint && <small>{hint}</small>}
    </div>
  );
}

/** A check box with its label. */
export function Tick({ name, label, isOn }: { name: string; label: string; isOn?: boolean }): JSX.Element {
  return (
    <label class="tick">
      <input type="checkbox" name={name} defaultChecked={isOn} />
      {label}
    </label>
  );
}

/** Splits lines of `name` + `separator` + `value`. Throws if a line has no separator. */
export function parsePairs(text: string | undefined, separator: string): [string, string][] {
  const lines = (text ?? "").split(/\r?\n/).filter((line) => line.trim());
  return lines.map((line) => {
    const at = line.indexOf(separator);
    if (at < 1) throw new Error(`The line “${line}” is not name${separator}value.`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
}
