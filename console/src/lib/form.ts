import { brokenJsonWarning, trim, typographyWarning } from "./typography";

/** The values of a form when it was submitted. */
export class FormValues {
  private readonly data: FormData;
  /** About the edited fields that look pasted. */
  readonly warnings: string[];

  constructor(form: HTMLFormElement) {
    this.data = new FormData(form);
    const fields = [...form.querySelectorAll<HTMLInputElement | HTMLTextAreaElement>("input, textarea")];
    this.warnings = fields.flatMap((field) => (field.value !== field.defaultValue && warningOf(field)) || []);
  }

  /** For message content, where spaces matter. */
  raw(name: string): string {
    return String(this.data.get(name) ?? "");
  }

  text(name: string): string {
    return trim(this.raw(name));
  }

  lines(name: string): string[] {
    return this.raw(name).split("\n").map(trim).filter(Boolean);
  }

  equals(other: FormValues): boolean {
    return JSON.stringify([...this.data]) === JSON.stringify([...other.data]);
  }
}

function warningOf({ labels, dataset, value }: HTMLInputElement | HTMLTextAreaElement) {
  const label = labels?.[0]?.textContent ?? "A field";
  if (dataset.exact === "content") return brokenJsonWarning(label, value);
  return typographyWarning(label, dataset.exact ? value : trim(value));
}

export const onSubmit = (handle: (values: FormValues) => unknown) => (event: Event & { currentTarget: HTMLFormElement }) => {
  event.preventDefault();
  handle(new FormValues(event.currentTarget));
};

/** The fields that were edited. Sending only these keeps what someone else changed while the form was open. */
export const changes = <T extends object>(before: T, after: T) =>
  Object.fromEntries(
    Object.entries(after).filter(([name, value]) => value !== undefined && value !== before[name as keyof T]),
  ) as Partial<T>;
