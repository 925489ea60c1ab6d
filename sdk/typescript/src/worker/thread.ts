// The program of the stream thread. The build bundles it into a string, which `host.ts` starts.

import { parentPort } from "node:worker_threads";
import { Driver } from "./driver";
import type { Hiring } from "./mail";

parentPort?.on("message", (hiring: Hiring) => new Driver(hiring).start());
