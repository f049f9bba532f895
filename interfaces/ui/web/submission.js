// A submission as it goes over the wire: a header, each text in parts, and the end.

import { stream } from "./api.js";

/** The most that one message may carry. */
const PART = 1024 * 1024;
/** As many arguments as a function takes anywhere. */
const AT_ONCE = 0x8000;

/** @typedef {{kind: "KIND_TEMPLATE" | "KIND_ENVIRONMENT" | "KIND_FILE", name: string, data: Uint8Array}} Text */

/**
 * @param {object} header
 * @param {Text[]} texts
 */
export function submission(header, texts) {
  const parts = texts.flatMap(({ kind, name, data }) => {
    const count = Math.max(1, Math.ceil(data.length / PART));
    return Array.from({ length: count }, (_, at) => {
      const offset = at * PART;
      return {
        text: { kind, name, data: base64(data.subarray(offset, offset + PART)), offset, size: data.length },
      };
    });
  });
  const bytes = texts.reduce((sum, text) => sum + text.data.length, 0);
  return [{ header }, ...parts, { end: { bytes } }];
}

/** @param {Uint8Array} bytes */
function base64(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += AT_ONCE)
    text += String.fromCharCode(...bytes.subarray(at, at + AT_ONCE));
  return btoa(text);
}

/**
 * A text that a member sends in parts.
 * @param {string} method
 * @param {object} request
 * @param {AbortSignal} signal
 */
export async function wholeText(method, request, signal) {
  const decoder = new TextDecoder();
  let text = "";
  for await (const { data } of stream(method, [request], signal)) {
    const bytes = Uint8Array.from(atob(data), (it) => it.charCodeAt(0));
    text += decoder.decode(bytes, { stream: true });
  }
  return text;
}
