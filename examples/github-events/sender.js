// Plays GitHub: signs each payload, and posts it to the topic's webhook.
import { randomBytes } from "node:crypto";

import { sign } from "@octokit/webhooks-methods";

const SERVER = process.env.MILLRACE_SERVER ?? "http://127.0.0.1:7440";

/** The secret that GitHub and the topic share. */
export const SECRET = randomBytes(20).toString("hex");

/**
 * Posts one delivery, and returns the broker's result for its event.
 * @param {string} topic
 * @param {{id: string, type: string, data: unknown}} event What the broker should make of it.
 * @returns {Promise<{sequence: number, deliveries: number}>}
 */
export async function deliver(topic, { id, type, data }) {
  const body = JSON.stringify(data);
  const headers = {
    "content-type": "application/json",
    "x-github-delivery": id,
    "x-github-event": type.split(".")[2],
    "x-hub-signature-256": await sign(SECRET, body),
  };
  const url = `${SERVER}/v1/topics/${topic}/webhook`;
  const response = await fetch(url, { method: "POST", headers, body });
  const text = await response.text();
  if (!response.ok) throw new Error(`delivery ${id}: ${response.status} ${text}`);
  return JSON.parse(text).messages[0];
}
