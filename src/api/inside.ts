/*
 * What add-ons and the command line may use beyond the public API and `kernel`. `test/style` limits the number of names. The build
 * points each import at the module that has the name, so that one name does not load all these modules.
 */

export { displayHostMeta, groupOf, hostMetaOf, typeOfGroup } from "../features/objects/host-meta.ts";
export { keyOfInput, textOfKey } from "../features/objects/shards.ts";
export { EMPTY_INPUT, isEmptyImport } from "../features/objects/states/import.ts";
export { isCandidateStatus } from "../features/singleton/singleton-group.ts";
export { MAX_SERVERS } from "../lease/limits.ts";
export { majorityOf } from "../lease/settings.ts";
export { keyOf, nameOfKey } from "../node/strict/key.ts";
export { openApplicationOverview } from "./application-overview.ts";
export { askForLoad } from "./call-reports.ts";
export { EMBEDDED_TTL_MS } from "./embedded-leases.ts";
export { busOf, type ClusterVariables, readClusterVariables } from "./environment.ts";
export { familiesOf } from "./family-overview.ts";
export { callsOfType, type ObjectTypeView, objectTypesOf, singletonsOf } from "./overview.ts";
export { exposeWithNode, tableBudgetOf, tracerOf } from "./running-node.ts";
export { instancesOf, type ServiceView, servicesOf } from "./service-overview.ts";
