/** The values of a form when it was submitted. */
export class FormValues {
  private readonly data: FormData;

  constructor(form: HTMLFormElement) {
    this.data = new FormData(form);
  }

  /** For message content, where spaces matter. */
  raw(name: string): string {
    return String(this.data.get(name) ?? "");
  }

  text(name: string): string {
    return this.raw(name).trim();
  }

  lines(name: string): string[] {
    return this.raw(name)
      .split("\n")
      .map((line) => line.trim())
      .filter(Boolean);
  }

  equals(other: FormValues): boolean {
    return JSON.stringify([...this.data]) === JSON.stringify([...other.data]);
  }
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
