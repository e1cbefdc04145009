/** Names each class after its key, which minifiers keep. Every `RollcallError` that takes its `name` from its class needs this. */
export function keepClassNames(classes: Readonly<Record<string, { readonly name: string }>>): void {
  for (const [name, type] of Object.entries(classes))
    if (type.name !== name) Object.defineProperty(type, "name", { value: name });
}
