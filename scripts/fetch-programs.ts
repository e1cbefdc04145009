// Fetches the optional programs of `npm run test:all` ahead of time, so that CI can do that while other tests run.
import { provideOptionalPrograms } from "./optional-programs.ts";

provideOptionalPrograms();
