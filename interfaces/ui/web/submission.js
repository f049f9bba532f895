// Encodes a submission as a message stream: a header, the chunks of each document, and an end marker.

import { stream } from "./api.js";

/** Maximum payload of a message, in bytes. */
const CHUNK_BYTES = 1024 * 1024;
/** Number of arguments per `String.fromCharCode` call, within the limit of every browser. */
const MAX_ARGUMENTS = 0x8000;

/** @typedef {{kind: "KIND_TEMPLATE" | "KIND_ENVIRONMENT" | "KIND_FILE", name: string, data: Uint8Array}} Text */

/**
 * @param {object} header
 * @param {Text[]} texts
 */
export function submission(header, texts) {
  const parts = texts.flatMap(({ kind, name, data }) => {
    const count = Math.max(1, Math.ceil(data.length / CHUNK_BYTES));
    return Array.from({ length: count }, (_, at) => {
      const offset = at * CHUNK_BYTES;
      return {
        text: {
          kind,
          name,
          data: base64(data.subarray(offset, offset + CHUNK_BYTES)),
          offset,
          size: data.length,
        },
      };
    });
  });
  const bytes = texts.reduce((sum, text) => sum + text.data.length, 0);
  return [{ header }, ...parts, { end: { bytes } }];
}

/** @param {Uint8Array} bytes */
function base64(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += MAX_ARGUMENTS)
    text += String.fromCharCode(...bytes.subarray(at, at + MAX_ARGUMENTS));
  return btoa(text);
}

/**
 * Downloads a document that the member streams in chunks.
 * @param {string} method
 * @param {object} request
 * @param {AbortSignal} signal
 */
export async function downloadText(method, request, signal) {
  const decoder = new TextDecoder();
  let text = "";
  for await (const { data } of stream(method, [request], signal)) {
    const bytes = Uint8Array.from(atob(data), (it) => it.charCodeAt(0));
    text += decoder.decode(bytes, { stream: true });
  }
  return text;
}
