import { configureGlobal } from "fast-check";

configureGlobal({
  // By default, fast-check draws a new seed in each run, so a test could fail by chance.
  seed: Number(process.env["PROPERTY_SEED"] ?? 1),
  // By default, it stops at about ten items, however large `maxLength` is. A generator without a maximum still does.
  defaultSizeToMaxWhenMaxSpecified: true,
});
