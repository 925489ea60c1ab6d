// What the driver tells every program. bench/README.md describes the interface.

function variable(name: string): string {
  const value = process.env[name];
  if (value === undefined) {
    throw new Error(`${name} is not set`);
  }
  return value;
}

export const url = variable("JOBS_URL");
export const concurrency = Number(variable("JOBS_CONCURRENCY"));
export const report = variable("JOBS_REPORT");
export const isProducer = process.argv[2] === "produce";
