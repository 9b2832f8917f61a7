// Verifies the request on standard input with the library of the vendor that the argument names, and prints its body.
const { readFileSync } = require("node:fs");

const { secret, headers, body } = JSON.parse(readFileSync(0, "utf8"));

const verifiers = {
  stripe: () => require("stripe").webhooks.signature.verifyHeader(body, headers["stripe-signature"], secret, 300),
  svix: () => {
    // Without the standard headers, which this library reads too.
    const own = Object.entries(headers).filter(([name]) => name.startsWith("svix-"));
    return new (require("svix").Webhook)(secret).verify(body, Object.fromEntries(own));
  },
  github: async () => {
    const { verify } = await import(`${process.env.NODE_PATH}/@octokit/webhooks-methods/dist-node/index.js`);
    if (!(await verify(secret, body, headers["x-hub-signature-256"]))) throw new Error("the signature does not match");
  },
};

Promise.resolve(verifiers[process.argv[2]]()).then(() => console.log(body));
