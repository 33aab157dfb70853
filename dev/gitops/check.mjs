// Whether resources of Argo CD and Flux are valid by the schemas of those.
//
// usage: node check.mjs FOLDER FILE...     FOLDER has node_modules, as package-lock.json pins them
import { readFileSync } from "node:fs";
import { resolve } from "node:path";

const [folder, ...files] = process.argv.slice(2);
/** @param {string} name */
const load = (name) => import(resolve(folder, "node_modules", name, "index.js"));
const { parseAllDocuments } = (await load("yaml/dist")).default;
/** @type {Record<string, string>} */
const packages = { "argoproj.io": "argo-cd" };

let broken = 0;
for (const file of files) {
  for (const document of parseAllDocuments(readFileSync(file, "utf8"))) {
    const object = document.toJS();
    const group = object.apiVersion.split("/")[0];
    const models = await load(`@kubernetes-models/${packages[group] ?? "flux-cd"}/${object.apiVersion}`);
    try {
      new models[object.kind](object).validate();
    } catch (error) {
      console.error(`${file}: ${object.kind} ${object.metadata.name}: ${error instanceof Error ? error.message : error}`);
      broken = 1;
    }
  }
}
process.exitCode = broken;
