/** Short messages about what has just happened. Screen readers say them too. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Name } from "./parts.js";

const EVENT = "thalweg-toast";
const SHOWN_MS = 6000;

/** Shows a message for some seconds. */
export function toast(message: string): void {
  dispatchEvent(new CustomEvent(EVENT, { detail: message }));
}

/** The place of the messages. */
export function Toasts(): JSX.Element {
  const [message, setMessage] = useState("");
  useEffect(() => {
    let timer = 0;
    const show = (event: Event): void => {
      setMessage((event as CustomEvent<string>).detail);
      clearTimeout(timer);
      timer = setTimeout(() => setMessage(""), SHOWN_MS);
    };
    addEventListener(EVENT, show);
    return () => removeEventListener(EVENT, show);
  }, []);
  return (
    <div class="toast" role="status">
      {message && (
        <p>
          <Name text={message} />
        </p>
      )}
    </div>
  );
}
