// Simulates a user on the web page of one cluster. Each line of standard input is an action and its servers. For each, prints
// the milliseconds from the action's completion until the page showed the result. Arguments: the folder with playwright-core,
// the page's URL, and a folder for screenshots.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [folder, address, screenshots] = process.argv.slice(2);
const { chromium } = createRequire(`${folder}/`)("playwright-core");
const browser = await chromium.launch({ executablePath: execSync("command -v chromium", { encoding: "utf8" }).trim() });
const page = await browser.newPage({ viewport: { width: 1280, height: 1000 } });
// Actions on real servers can be slow on a busy machine.
page.setDefaultTimeout(60_000);
await page.goto(address);
await page.locator("#live.on").waitFor();

const dialog = page.locator("#ask");
const row = (server) => page.locator(`tr[data-server="${server}"]`);
const press = (name) => page.getByRole("button", { name, exact: true }).click();
const primary = (server) => page.locator("#head dt:text-is('Primary') + dd", { hasText: server });

/** Chooses from the menu of a server. */
async function choose(server, name) {
  await page.getByLabel(`Actions for ${server}`).click();
  await row(server).getByRole("button", { name }).click();
}

/** Confirms the dialog. Returns the milliseconds from the action's completion until `shown` appears. */
async function confirmAction(action, name, shown) {
  const button = dialog.getByRole("button", { name, exact: true });
  await button.waitFor();
  const plan = await dialog.innerText();
  assert(await button.isEnabled(), plan);
  await page.screenshot({ path: `${screenshots}/${action}-plan.png` });
  await button.click();
  await dialog.getByRole("heading", { name: /(Done|Not completed)$/ }).waitFor();
  const done = Date.now();
  assert.match(await dialog.innerText(), /✓ Done/);
  await shown.waitFor();
  const took = Date.now() - done;
  await press("Close");
  await page.screenshot({ path: `${screenshots}/${action}.png` });
  return took;
}

const actions = {
  async switchover(to) {
    await press("Switch over…");
    await page.getByLabel("New primary").selectOption(to);
    await dialog.getByText("Baton can switch over from").filter({ hasText: ` to ${to} now` }).waitFor();
    await page.getByLabel("Reason").fill("new disk");
    return confirmAction("switchover", "Switch over", primary(to));
  },
  async move(server, source) {
    // The old primary must replicate from the new one first.
    await row(source).locator(".unseen", { hasText: "replicates from" }).waitFor({ state: "attached" });
    // The cluster is steady, but the page may still have an update to show. That would move the rows under the pointer.
    await page.reload();
    await page.locator("#live.on").waitFor();
    await row(server).locator("th").dragTo(row(source).locator("th"));
    return confirmAction("move", "Change source", row(server).getByText(`replicates from ${source}`));
  },
  async maintain(server) {
    await choose(server, "Start maintenance…");
    await page.getByLabel("Reason").fill("new disk");
    return confirmAction("maintain", "Start maintenance", row(server).getByText("under maintenance"));
  },
  async serve(server) {
    await choose(server, "End maintenance…");
    const ended = row(server).filter({ hasNotText: "under maintenance" });
    return confirmAction("serve", "End maintenance", ended);
  },
  async stop(server) {
    await choose(server, "Stop replication…");
    return confirmAction("stop", "Stop replication", row(server).locator(".failed", { hasText: "is stopped" }));
  },
  async start(server) {
    await choose(server, "Start replication…");
    return confirmAction("start", "Start replication", row(server).filter({ hasNotText: "is stopped" }));
  },
  async pause() {
    await press("Pause…");
    return confirmAction("pause", "Pause", page.locator("#pause", { hasText: "Resume…" }));
  },
  async resume() {
    await press("Resume…");
    return confirmAction("resume", "Resume", page.locator("#pause", { hasText: "Pause…" }));
  },
  async failover(to) {
    await choose(to, "Force a failover to this server…");
    await page.getByLabel("Reason").fill("a drill");
    return confirmAction("failover", "Force the failover", primary(to));
  },
  async acknowledge() {
    await page.locator("#past tr", { hasText: "a drill" }).getByRole("link").first().click();
    await press("Acknowledge…");
    return confirmAction("acknowledge", "Acknowledge", page.getByText("Acknowledged by"));
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [action, ...servers] = line.split(" ");
  console.log(await actions[action](...servers));
}
await browser.close();
