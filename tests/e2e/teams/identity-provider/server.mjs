// Runs `oidc-provider` on loopback for `make compare NAME=sso`. Any password works, and the user
// NAME is in the group NAME.
//
// Usage: node server.mjs PORT CERTIFICATE KEY UI_REDIRECT_URI

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

/** Short enough for a test to outlive a token. */
const ID_TOKEN_SECONDS = 10;

const [port, certificate, key, uiRedirectUri] = process.argv.slice(2);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

const provider = new Provider(`https://localhost:${port}`, {
  clients: [
    {
      client_id: "anneal",
      application_type: "native",
      token_endpoint_auth_method: "none",
      grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
      redirect_uris: ["http://127.0.0.1/callback", uiRedirectUri],
    },
  ],
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomUUID()] },
  features: { deviceFlow: { enabled: true }, revocation: { enabled: true } },
  claims: { email: ["email"], profile: ["groups"] },
  conformIdTokenClaims: false,
  issueRefreshToken: () => true,
  ttl: { IdToken: ID_TOKEN_SECONDS },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.org`, groups: [sub] }),
  }),
});

// The built-in pages would load fonts from the internet.
provider.use((context, next) => {
  context.set("content-security-policy", "default-src 'self' 'unsafe-inline'");
  return next();
});

const tls = { cert: readFileSync(certificate), key: readFileSync(key) };
createServer(tls, provider.callback()).listen(port, "127.0.0.1", () => console.log("listening"));
