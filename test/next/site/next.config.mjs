export default { serverExternalPackages: ["rollcall"] };
