import { configureGlobal } from "fast-check";

// By default, fast-check draws a new seed in each run, so a test could fail by chance.
configureGlobal({ seed: Number(process.env["PROPERTY_SEED"] ?? 1) });
