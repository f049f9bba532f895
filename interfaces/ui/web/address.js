// Displays the resource names of a Terraform configuration's stack as Terraform addresses.
//
// The API encodes `module.a["eu/west"].aws_x.y[0]` as `module.a["eu%2Fwest"]/aws_x.y[0]`.

const WORD = String.raw`[\p{L}\p{N}_-]+`;
const KEY = String.raw`(?:\[(?:\d+|"[^"/]*")\])?`;
const MODULE = String.raw`module\.${WORD}${KEY}`;
const NAMES = new RegExp(
  String.raw`(?<![\p{L}\p{N}_./-])(?:${MODULE}/)*(?:data\.)?${WORD}\.${WORD}${KEY}(?![\p{L}\p{N}_/-])`,
  "gu",
);
const PATH = new RegExp(`^${MODULE}(?:/${MODULE})*$`, "u");

/**
 * Replaces each encoded name of a resource or module with its address. Other text is left unchanged.
 * @param {string} text
 */
export const withAddresses = (text) =>
  text.includes("module.") || text.includes('["') ? text.replace(NAMES, address) : text;

/** @param {string} name */
function address(name) {
  try {
    const decode = (/** @type {string} */ _, /** @type {string} */ key) =>
      JSON.stringify(decodeURIComponent(key));
    return name.replaceAll("/", ".").replace(/"([^"]*)"/g, decode);
  } catch {
    return name;
  }
}

/**
 * Returns the encoded path of the module that contains a resource, or an empty string for the root module.
 * @param {string} name
 */
export function moduleOf(name) {
  const path = name.slice(0, Math.max(0, name.lastIndexOf("/")));
  return PATH.test(path) ? path : "";
}

/**
 * Shortens a Terraform address to the resource's own name, and its innermost module or its kind of
 * condition. `detail` is empty for any other resource.
 * @param {string} name
 * @param {string} type
 */
export function addressLabels(name, type) {
  const module = moduleOf(name);
  const local = withAddresses(module ? name.slice(module.length + 1) : name);
  const condition = type === "terraform_condition" && /^(?:data\.)?[^.]+\.(.+):(\w+)$/.exec(local);
  if (condition) return { title: condition[1], detail: condition[2] };
  const innermost = withAddresses(module.slice(module.lastIndexOf("/") + 1)).slice("module.".length);
  const title = local.startsWith(`${type}.`) ? local.slice(type.length + 1) : local;
  return { title, detail: innermost && `in ${innermost}` };
}

/**
 * Returns whether Anneal adds a property or attribute for its own use.
 * @param {string} property
 */
export const isReserved = (property) => property === "$terraform" || property === "$types";
