// Completes the CommonJS build, which serves Jest and the Node.js versions that cannot `require` an ES module.
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

process.chdir("dist/commonjs");
writeFileSync("package.json", '{ "type": "commonjs" }\n');
// TypeScript rejects this marker for its default target, ES5.
for (const file of readdirSync(".").filter((name) => name.endsWith(".d.ts"))) {
  writeFileSync(file, readFileSync(file, "utf8").replace(/^ *#private;\n/gm, ""));
}
