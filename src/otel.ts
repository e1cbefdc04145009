/** @module rollcall/otel */

export { type OpenTelemetryOptions, openTelemetry } from "./addons/otel/telemetry.ts";
