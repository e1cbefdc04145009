export { type OpenTelemetryOptions, openTelemetry } from "./otel/telemetry.ts";
