// Tests the web page in Chromium. Arguments: the folder that contains playwright-core, the URL of a server with 12
// clusters, the URL of one with 500, the URL of one whose clusters have instances, the URL that deletes those clusters,
// and the URL of a server that requires a token.
// With BATON_SCREENSHOTS=FOLDER the script also saves screenshots for manual inspection.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { createRequire } from "node:module";

const [folder, few, many, managed, deletions, guarded] = process.argv.slice(2);
const { chromium } = createRequire(`${folder}/`)("playwright-core");
const pictures = process.env.BATON_SCREENSHOTS;
const executablePath = execSync("command -v chromium", { encoding: "utf8" }).trim();
const browser = await chromium.launch({ executablePath, timeout: 120_000 });
const faults = [];

/** Opens a page. Any console error fails the test, including a violation of the content security policy. */
async function open(path, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(60_000);
  page.on("console", (message) => message.type() === "error" && faults.push(`${path}: ${message.text()}`));
  page.on("pageerror", (error) => faults.push(`${path}: ${error}`));
  await page.goto(path);
  return page;
}

async function picture(name, path, options, before = async () => {}) {
  const page = await open(path, options);
  await page.locator("#live.on").waitFor();
  await before(page);
  if (pictures) await page.screenshot({ path: `${pictures}/${name}.png` });
  const [wide, room] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth]);
  assert(wide <= room, `${name} is ${wide} px wide, but the viewport has ${room} px`);
  await page.context().close();
}

/** Makes a change while a page is open, and waits until the page has received the update. */
async function meanwhile(page, change) {
  const main = page.locator("#main");
  const before = await main.getAttribute("data-sum");
  await change();
  await page.waitForFunction((sum) => document.getElementById("main").dataset.sum !== sum, before);
}

const shop = `${few}/web/clusters/prod/shop`;
const tests = {
  "pages are readable without JavaScript": async () => {
    const page = await open(`${few}/`, { javaScriptEnabled: false });
    assert.equal(await page.locator("#rows tr").count(), 12);
    await page.getByRole("link", { name: "shop" }).click();
    assert(await page.getByText("If the primary died now").isVisible());
    assert.equal(await page.locator("button:visible", { hasText: "…" }).count(), 0, "buttons that need JavaScript must be hidden");
    await page.getByRole("link", { name: "shop-4" }).click();
    assert(await page.getByText("writes possible again").isVisible());
    await page.getByRole("searchbox").fill("tenant-007-db-2");
    await page.getByRole("button", { name: "Search" }).click();
    assert.equal(await page.locator("#rows tr").count(), 1);
  },

  "a switchover shows its checks first, by keyboard alone": async () => {
    const page = await open(shop);
    await page.getByRole("button", { name: "Switch over…" }).focus();
    await page.keyboard.press("Enter");
    await page.locator(".checks li").first().waitFor();
    await page.getByLabel("Reason").fill("new disk");
    await page.getByLabel("New primary").selectOption("shop-db-3:3306");
    await page.getByText("can switch over from shop-db-1:3306 to shop-db-3:3306").waitFor();
    assert.equal(await page.getByLabel("Reason").inputValue(), "new disk");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "✓ Done" }).waitFor();
    await page.keyboard.press("Enter");
    assert(!(await page.locator("dialog").isVisible()));
  },

  "dragging a replica changes its source and updates the page": async () => {
    const page = await open(shop);
    const row = (server) => page.locator(`tr[data-server="shop-db-${server}:3306"]`);
    await row(4).locator("th").dragTo(row(2).locator("th"));
    await page.getByRole("heading", { name: "Change the replication source of shop-db-4:3306" }).waitFor();
    assert.equal(await page.getByLabel("New source").inputValue(), "shop-db-2:3306");
    await page.getByRole("button", { name: "Change source" }).click();
    // Search only the dialog: the server table may already have the same text, for screen readers.
    await page.locator("dialog").getByText("shop-db-4:3306 replicates from shop-db-2:3306").waitFor();
    await page.getByRole("button", { name: "Close" }).click();
    await row(2).locator("xpath=following-sibling::tr[1]").getByText("shop-db-4:3306").waitFor();
  },

  "a change appears on a page that another user has open": async () => {
    const other = await open(`${few}/web/`);
    const page = await open(`${few}/web/clusters/prod/tenant-008`);
    await page.getByRole("button", { name: "Pause…" }).click();
    await page.getByRole("button", { name: "Pause", exact: true }).click();
    const before = Date.now();
    const first = other.locator("#rows tr.held", { hasText: "tenant-008" });
    await first.waitFor();
    console.log(`a change was seen after ${Date.now() - before} ms`);
    await page.getByRole("button", { name: "Close" }).click();
    await page.getByRole("button", { name: "Resume…" }).waitFor();
  },

  "a menu stays open while its table changes": async () => {
    const page = await open(`${few}/web/clusters/prod/tenant-009`);
    await page.getByLabel("Actions for tenant-009-db-2:3306").focus();
    await page.keyboard.press("Enter");
    const other = await open(`${few}/web/clusters/prod/tenant-009`);
    await other.getByLabel("Actions for tenant-009-db-3:3306").click();
    await other.getByRole("button", { name: "Start maintenance…" }).click();
    await other.getByLabel("Reason").fill("new disk");
    await other.getByRole("button", { name: "Start maintenance", exact: true }).click();
    await other.getByRole("heading", { name: "✓ Done" }).waitFor();
    await page.locator("#servers", { hasText: "under maintenance" }).waitFor();
    assert(await page.getByRole("button", { name: "Switch over to this server…" }).isVisible());
    assert.equal(await page.evaluate(() => document.activeElement.id), "menu tenant-009-db-2:3306");
    await page.keyboard.press("Escape");
    assert.equal(await page.locator(".menu[open]").count(), 0);
  },

  "the page of a deleted cluster loses its state and its buttons, until the cluster exists again": async () => {
    const page = await open(`${managed}/web/clusters/prod/tenant-005`);
    await page.locator("#live.on").waitFor();
    await fetch(`${deletions}/tenant-005`, { method: "POST" });
    await page.getByRole("heading", { name: "Not found" }).waitFor();
    assert.equal(await page.locator("#head, [data-act]").count(), 0);
    await fetch(`${deletions}/tenant-005`, { method: "POST" });
    await page.getByRole("button", { name: "Pause…" }).waitFor();
    assert.equal(await page.locator("#missing").count(), 0);
  },

  "a read-only user is offered no action, and is refused one": async () => {
    const cluster = `${guarded}/web/clusters/prod/shop`;
    for (const [token, mayAct] of [["reader", false], ["power", true]]) {
      const authorization = `Bearer ${token}`;
      const page = await open(cluster, { extraHTTPHeaders: { authorization } });
      await page.locator("#live.on").waitFor();
      assert.equal((await page.locator("[data-act]:visible, .menu:visible, .drag:visible").count()) > 0, mayAct);
      assert.equal(await page.locator("header").getByText("read-only").isVisible(), !mayAct);
      const headers = { authorization, "content-type": "application/json", "x-baton": "page" };
      const response = await fetch(`${cluster}/do`, { method: "POST", headers, body: '{"act":"pause"}' });
      assert.equal(response.status, mayAct ? 200 : 403);
    }
  },

  "a plan that is higher than the screen opens at its title": async () => {
    const page = await open(shop, { viewport: { width: 360, height: 400 }, hasTouch: true, isMobile: true });
    await page.getByRole("button", { name: "Switch over…" }).click();
    await page.locator(".checks li").first().waitFor();
    const scroll = await page.locator("dialog").evaluate((it) => [it.scrollHeight > it.clientHeight, it.scrollTop]);
    assert.deepEqual(scroll, [true, 0]);
  },

  "updates wait while a mouse button is down": async () => {
    const cluster = `${few}/web/clusters/prod/tenant-010`;
    const page = await open(cluster);
    const headers = { "content-type": "application/json", "x-baton": "page" };
    const change = (what) => () => fetch(`${cluster}/do`, { method: "POST", headers, body: JSON.stringify(what) });
    const row = (server) => page.locator(`tr[data-server="tenant-010-db-${server}:3306"] th`);
    await row(3).hover();
    await page.mouse.down();
    await meanwhile(page, change({ act: "maintain", server: "tenant-010-db-2:3306", minutes: "30", reason: "new disk" }));
    await row(2).hover();
    // Hover twice, because the browser fires dragover only when the pointer moves over the target.
    await row(2).hover();
    await page.mouse.up();
    await page.getByRole("heading", { name: "Change the replication source of tenant-010-db-3:3306" }).waitFor();
    await page.getByRole("button", { name: "Cancel" }).click();
    await page.locator("#servers", { hasText: "under maintenance" }).waitFor();

    await page.getByRole("button", { name: "Pause…" }).hover();
    await page.mouse.down();
    await meanwhile(page, change({ act: "pause" }));
    await page.mouse.up();
    await page.getByRole("heading", { name: "Pause tenant-010" }).waitFor();
    await page.getByRole("button", { name: "Cancel" }).click();
    await page.getByRole("button", { name: "Resume…" }).waitFor();
  },

  "pages and actions work under a path prefix": async () => {
    const page = await open(`${few}/baton`);
    await page.getByRole("link", { name: "tenant-011" }).click();
    await page.locator("#live.on").waitFor();
    assert.equal(new URL(page.url()).pathname, "/baton/web/clusters/prod/tenant-011");
    await page.getByRole("button", { name: "Pause…" }).click();
    await page.getByRole("button", { name: "Pause", exact: true }).click();
    await page.getByRole("heading", { name: "✓ Done" }).waitFor();
    await page.getByRole("button", { name: "Close" }).click();
    await page.getByRole("button", { name: "Resume…" }).waitFor();
  },

  "the lag plot keeps its samples when the picture is updated": async () => {
    const cluster = `${managed}/web/clusters/prod/crm`;
    const page = await open(cluster);
    const plot = '.plot[data-name="crm-db-4:3306"] path';
    const segments = () => page.evaluate((plot) => document.querySelector(plot).getAttribute("d").split("L").length, plot);
    await page.waitForFunction((plot) => document.querySelector(plot).getAttribute("d")?.split("L").length > 3, plot);
    const before = await segments();
    const body = JSON.stringify({ act: "move", server: "crm-db-4:3306", source: "crm-db-2:3306" });
    await fetch(`${cluster}/do`, { method: "POST", headers: { "content-type": "application/json", "x-baton": "page" }, body });
    await page.locator('.plot[data-name="crm-db-4:3306"]:not([data-lag="42"])').waitFor();
    assert((await segments()) >= before);
  },

  "text stays inside the boxes of the picture, and the picture inside the page": async () => {
    const inside = async (page) => {
      const outside = await page.locator(".node text").evaluateAll((texts) => {
        const right = (element) => element.getBoundingClientRect().right;
        return texts.filter((text) => right(text) > right(text.parentNode.querySelector(".box"))).map((text) => text.textContent);
      });
      assert.deepEqual(outside, []);
    };
    const phone = { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true };
    for (const name of ["orders", "shop", "fresh", "large-cluster-with-a-long-name"]) {
      for (const [how, options] of Object.entries({ light: {}, phone })) {
        await picture(`instances-${name}-${how}`, `${managed}/web/clusters/prod/${name}`, options, inside);
      }
    }
  },

  "500 clusters fit on one page": async () => {
    const page = await open(`${many}/web/`);
    assert.equal(await page.locator("#rows tr").count(), 500);
    const timing = await page.evaluate(() => performance.getEntriesByType("navigation")[0].toJSON());
    console.log(`500 clusters: first byte after ${Math.round(timing.responseStart)} ms, rendered after ${Math.round(timing.domComplete)} ms`);
    await page.keyboard.press("/");
    const before = Date.now();
    await page.keyboard.type("tenant-123");
    await page.waitForFunction(() => document.querySelectorAll("#rows tr").length === 1);
    console.log(`a search found one cluster ${Date.now() - before} ms after typing began`);

    // Delay the first search, so that its response arrives last.
    const [slow, search] = ["**/?q=tenant-1", page.getByRole("searchbox")];
    await page.route(slow, (route) => setTimeout(() => route.continue(), 1500));
    const answered = page.waitForResponse(slow);
    await Promise.all([page.waitForRequest(slow), search.fill("tenant-1")]);
    await search.fill("tenant-42");
    await page.waitForFunction(() => document.querySelectorAll("#rows tr").length === 10);
    await (await answered).finished();
    await page.waitForTimeout(300);
    assert.equal(await page.locator("#rows tr").count(), 10, "the response to an outdated search must be ignored");

    const one = await open(`${many}/web/clusters/prod/tenant-123`);
    const asked = await one.evaluate(() => performance.getEntriesByType("navigation")[0].toJSON());
    console.log(`one cluster: first byte after ${Math.round(asked.responseStart)} ms, ${asked.encodedBodySize} bytes`);
  },

  "pages fit the viewport in light mode, in dark mode and on a phone": async () => {
    const phone = { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true };
    const dark = { colorScheme: "dark" };
    const plan = async (page) => {
      await page.getByRole("button", { name: "Switch over…" }).click();
      await page.locator(".checks li").first().waitFor();
    };
    const pages = { overview: "", billing: "clusters/prod/billing", cluster: "clusters/prod/crm", shop: "clusters/prod/shop", recovery: "clusters/prod/shop/recoveries/shop-4" };
    for (const [name, path] of Object.entries({ ...pages, analyses: "analyses", history: "history", audit: "audit", operator: "operator" })) {
      for (const [how, options] of Object.entries({ light: {}, dark, phone })) {
        await picture(`${name}-${how}`, `${few}/web/${path}`, options);
      }
    }
    for (const [how, options] of Object.entries({ light: {}, dark, phone })) await picture(`plan-${how}`, shop, options, plan);
  },
};

for (const [name, test] of Object.entries(tests)) {
  await test().catch((error) => faults.push(`${name}: ${error}`));
}
await browser.close();
for (const fault of faults) console.error(`- ${fault}`);
process.exit(faults.length ? 1 : 0);
