import { namespaceOf } from "../clients/default-namespace.ts";
import { type EnvVariables, readVariable } from "../kernel/environment/variables.ts";
import { InvalidArgumentError, invalidSetting } from "../kernel/errors/errors.ts";
import type { LeaseStore } from "../lease/port.ts";
import { LEASE_VARIABLES } from "./lease-variables.ts";

const VARIABLE = "ROLLCALL_LEASE_NAMESPACE";

/**
 * Gives a store without a namespace that of the environment, or else that of the cluster.
 *
 * @throws InvalidArgumentError if the variable is invalid
 */
export function withNamespace(
  store: LeaseStore | undefined,
  cluster: string,
  environment: EnvVariables,
): LeaseStore | undefined {
  if (store?.inNamespace === undefined) return store;
  const namespace = readVariable(environment, VARIABLE) ?? namespaceOf(cluster);
  try {
    const fields = { opensLate: store.opensLate === true, hasMovedNamespace: namespace !== "default" };
    return Object.assign(store.inNamespace(namespace), fields);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw invalidSetting(VARIABLE, namespace, LEASE_VARIABLES[VARIABLE]);
  }
}
