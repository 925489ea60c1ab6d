import type { InputHTMLAttributes } from "preact";
import { useId } from "preact/hooks";
import { hasControls } from "../lib/bidi";

interface Props {
  label: string;
  name: string;
  initial?: string | number;
  hint?: string;
  placeholder?: string;
  required?: boolean;
  type?: "number" | "password";
  min?: number;
  max?: number;
  /** The value is sent without trimming: as a name, or as a message's content. */
  exact?: "name" | "content";
  /** Makes it a text area. */
  rows?: number;
  /** Offered while the user types. */
  suggestions?: string[];
  /** Makes it a select. */
  choices?: [value: string, label: string][];
}

/** An uncontrolled input: its value is read from the form on submit. */
export function Field({ label, initial = "", hint, rows, choices, suggestions, exact, ...attributes }: Props) {
  const id = useId();
  const common = { ...attributes, id, "data-exact": exact, "aria-describedby": hint && `${id}-hint` };
  // Browsers ignore "off" on a password field, and would fill a saved token in as a webhook secret.
  const autocomplete = attributes.type === "password" && !attributes.required ? "new-password" : "off";
  const text = { ...common, defaultValue: String(initial), autocomplete, autocapitalize: "off", spellcheck: false } as const;
  // Preact has one type for each kind of input, and cannot choose among them when the kind is a variable.
  const input = { ...text, list: suggestions && `${id}-list` } as InputHTMLAttributes<HTMLInputElement>;
  // Unlike `selected`, `defaultSelected` survives a form reset. Preact's types lack it, hence the spread.
  const option = ([value, label]: [string, string]) => (
    <option key={value} value={value} {...{ defaultSelected: value === initial }}>
      {label}
    </option>
  );
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {choices ? (
        <select {...common}>{choices.map(option)}</select>
      ) : rows ? (
        <textarea {...text} rows={rows} />
      ) : (
        <input {...input} />
      )}
      {suggestions && (
        <datalist id={`${id}-list`}>
          {suggestions.map((value) => (
            <option key={value} value={value} />
          ))}
        </datalist>
      )}
      {/* An input cannot show control characters. */}
      {hasControls(String(initial)) && <small>The original value is {initial}</small>}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}
