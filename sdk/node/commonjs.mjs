// Completes the CommonJS build, which serves Jest and other loaders that cannot `require` an ES module.
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

process.chdir("dist/commonjs");
writeFileSync("package.json", '{ "type": "commonjs" }\n');
// TypeScript 5 rejects this marker for its default target, ES5.
for (const file of readdirSync(".").filter((name) => name.endsWith(".d.ts"))) {
  writeFileSync(file, readFileSync(file, "utf8").replace(/^ *#private;\n/gm, ""));
}
