// The page of a node: what the cluster looks like now, its keys, and its members. Data comes from /api/v1.
const $ = id => document.getElementById(id);
const svgTags = new Set(["svg", "g", "path", "circle", "text"]);

function h(tag, attributes, ...children) {
    const e = svgTags.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
    for (const [name, value] of Object.entries(attributes ?? {}))
        if (value !== null && value !== undefined && value !== false) e.setAttribute(name, value);
    e.append(...children.flat(9).filter(c => c !== null && c !== undefined && c !== false));
    return e;
}

// Changes only what differs, so that selections, scrolling and screen readers are left in peace.
function update(there, ...children) {
    const old = [...there.childNodes], fresh = [...h("div", null, children).childNodes];
    fresh.forEach((now, i) => {
        const was = old[i];
        if (!was) there.append(now);
        else if (was.isEqualNode(now)) return;
        else if (was.nodeType !== Node.ELEMENT_NODE || was.nodeName !== now.nodeName) was.replaceWith(now);
        else {
            for (const a of [...was.attributes]) if (!now.hasAttribute(a.name)) was.removeAttribute(a.name);
            for (const a of now.attributes) if (was.getAttribute(a.name) !== a.value) was.setAttribute(a.name, a.value);
            update(was, ...now.childNodes);
        }
    });
    old.slice(fresh.length).forEach(n => n.remove());
}

const number = (n, digits = 0) => n.toLocaleString("en", { maximumFractionDigits: digits });
const many = (n, one, more = one + "s") => `${number(n)} ${n === 1 ? one : more}`;
const list = texts => texts.length < 2 ? texts.join("") : texts.slice(0, -1).join(", ") + " and " + texts.at(-1);
const micros = n => n === null || n === undefined ? "–"
    : n < 9950 ? number(n / 1000, n < 995 ? 2 : 1) + " ms" : n < 1e6 ? number(n / 1000) + " ms" : number(n / 1e6, 1) + " s";
function bytes(n) {
    const step = n < 1024 ? 0 : Math.min(4, Math.floor(Math.log2(n) / 10));
    return number(n / 1024 ** step, n / 1024 ** step < 10 ? 1 : 0) + " " + ["B", "KiB", "MiB", "GiB", "TiB"][step];
}
function span(ms) {
    const m = Math.floor(ms / 60000);
    return m < 1 ? many(Math.floor(ms / 1000), "second") : m < 120 ? many(m, "minute")
        : m < 2880 ? many(Math.floor(m / 60), "hour") : many(Math.floor(m / 1440), "day");
}
function clock(ms) {
    const at = new Date(ms), time = at.toLocaleTimeString("en-GB");
    return at.toDateString() === new Date().toDateString() ? time
        : at.toLocaleDateString("en-GB", { day: "numeric", month: "short" }) + " " + time;
}
const icons = {
    direct: "M2 8H13M9 4L13 8L9 12", via: "M2 12C3 2 11 2 13 10M9.5 8L13 11L15 6.5", none: "M3 3L13 13M13 3L3 13",
    unknown: "M5 6C5 2 11 2 11 6C11 8 8 8 8 10.5M8 13V13.5", good: "M2.5 8.5L6.5 12.5L13.5 4", warn: "M8 2V9.5M8 13V13.5",
};
const icon = name =>
    h("svg", { viewBox: "0 0 16 16", class: "icon " + name, "aria-hidden": "true" }, h("path", { d: icons[name] }));
const moodIcon = mood => icon(mood === "bad" ? "none" : mood);
const badge = n => h("span", { class: "number" }, String(n));

// ---- What the cluster says ----

let nodes = [], here = null, samples = [], trends = new Map(), lit = null, lastEvent = null, clockAhead = 0, lastHeard = null;

function take(cluster) {
    const views = cluster.nodes.map(n => n.status).filter(Boolean).sort((a, b) => (b.epoch ?? 0) - (a.epoch ?? 0));
    const seen = address => views.flatMap(v => v.members ?? []).find(m => m.address === address);
    nodes = cluster.nodes.map((n, i) => {
        const member = seen(n.address);
        return { address: n.address, status: n.status, number: n.status?.node ?? member?.node ?? i,
            votes: member?.votes, master: member?.master ?? false };
    });
    here = nodes.find(n => n.number === cluster.node);
    [clockAhead, lastHeard] = [cluster.timeMs - Date.now(), Date.now()];
    samples.push({ at: cluster.timeMs, nodes: new Map(nodes.filter(n => n.status).map(n => [n.address, n.status])) });
    while (samples.length > 2 && samples[1].at < cluster.timeMs - 60000) samples.shift();
}

const memberOf = (status, node) => status?.members?.find(m => m.node === node.number);
const isCut = w => w.way === "via" || w.way === "none";
const cutOf = ways => ways.filter(w => isCut(w) && w.to.status);

// The way that datagrams take from one node to another, as the first one says; what arrives, as the second one says.
function wayOf(from, to) {
    const member = memberOf(from.status, to), route = member?.route;
    const way = !route ? "unknown" : route === "direct" || route === "none" ? route : "via";
    const over = way !== "via" ? [] : route.replace(/^via /, "").split(" and ")
        .map(a => nodes.find(n => n.address === a) ?? { address: a, number: a });
    const link = member?.link, before = samples.length > 1 && memberOf(samples[0].nodes.get(from.address), to)?.link;
    const grown = field => link ? link[field] - (before ? before[field] : 0) : 0;
    return { from, to, way, over, roundTrip: link?.roundTripMicros || null,
        loss: grown("datagramsOut") > 0 ? Math.max(0, grown("datagramsLost") / grown("datagramsOut")) : null,
        silent: way === "direct" && memberOf(to.status, from)?.heard === false };
}
const pairs = () => nodes.flatMap(from => nodes.filter(to => to !== from).map(to => wayOf(from, to)));

function stateOf({ status }) {
    if (!status) return { mood: "bad", text: "does not answer" };
    if (status.serving && status.state === "voting")
        return status.store?.full ? { mood: "warn", text: "serves, disk full" } : { mood: "good", text: "serves" };
    if (status.votesReachable < status.votesNeeded) return { mood: "bad", text: "has no quorum" };
    if (status.state === "recovering") return { mood: "warn", text: "is catching up" };
    return { mood: "bad", text: status.serving ? "does not vote" : "does not serve" };
}

function summarize(ways) {
    const s = here?.status, serving = nodes.filter(n => n.status?.serving).length, cut = cutOf(ways);
    if (s && !s.serving)
        return { mood: "bad", text: s.votesReachable < s.votesNeeded
            ? `This node has no quorum: it reaches ${s.votesReachable} of ${s.votesNeeded} votes needed and refuses requests.`
            : `This node does not serve. ${s.why ?? ""}`.trim() };
    const faulty = nodes.filter(n => !n.status?.serving || n.status.state !== "voting");
    if (faulty.length) {
        const groups = Map.groupBy(faulty, n => stateOf(n).text);
        const rest = [...groups].map(([text, who]) => `${list(who.map(n => n.address))} ${who.length === 1 ? text
            : text.replace(/^does/, "do").replace(/^has/, "have").replace(/^is/, "are")}.`);
        return { mood: serving ? "warn" : "bad", text: [`${serving} of ${nodes.length} nodes serve.`, ...rest].join(" ") };
    }
    const full = nodes.filter(n => n.status.store?.full).length, changing = nodes.some(n => n.status.change);
    const around = cut.every(w => w.over.length) ? "; data goes around." : ".";
    const text = [nodes.length === 1 ? "The only node serves." : `All ${nodes.length} nodes serve.`,
        cut.length && many(cut.length, "link is", "links are") + " cut" + around,
        full && `${many(full, "disk is", "disks are")} full.`, changing && "A membership change is in progress."].filter(Boolean).join(" ");
    return { mood: cut.length || full || changing ? "warn" : "good", text };
}

function notesOf(ways) {
    const s = here?.status, notes = [], master = nodes.find(n => n.master);
    const say = (mood, ...text) => notes.push(h("li", { class: mood }, moodIcon(mood), h("span", null, text)));
    if (master) say(master.status ? "good" : "bad", `Master: ${master.address}`, !master.status && ", which does not answer");
    if (s) say(s.votesReachable < s.votesNeeded ? "bad" : "good",
        `${s.votesReachable} of ${nodes.reduce((sum, n) => sum + (n.votes ?? 0), 0)} votes reached, ${s.votesNeeded} needed`);
    if (s?.change) say("warn", `Member change under way: ${s.change}`);
    for (const n of nodes) {
        if (n.status?.store?.full) say("bad", `${n.address} has no room on its disk for new values`);
        if (n.status?.store?.setAside?.length)
            say("warn", `${n.address} set a damaged store aside: ${n.status.store.setAside.join(", ")}`);
    }
    const cut = cutOf(ways);
    for (const w of cut.slice(0, 4))
        say(w.way === "via" ? "warn" : "bad", `Cut: ${w.from.address} to ${w.to.address}. `,
            w.way === "via" ? `Data goes through ${list(w.over.map(n => n.address))}` : "There is no other way");
    if (cut.length > 4) say("warn", `${cut.length - 4} more cut links: see the table`);
    return notes;
}

// ---- Links: table and drawing ----

const wayText = w => w.way === "direct" ? "Direct" : w.way === "none" ? "No way" : w.way === "unknown" ? "Not known"
    : "Via " + list(w.over.map(n => String(n.number)));

function showLinks(ways) {
    const cell = w => h("td", { "data-from": w.from.number, "data-to": w.to.number, "data-way": w.way },
        h("span", { class: "way" }, icon(w.way), wayText(w)),
        w.silent && h("span", { class: "small bad" }, "nothing arrives"),
        w.way !== "none" && w.roundTrip && h("span", { class: "small" }, micros(w.roundTrip)),
        w.way !== "none" && w.loss !== null && h("span", { class: w.loss > 0.01 ? "small bad" : "small" },
            w.loss > 0 && w.loss < 0.001 ? "<0.1% lost" : number(w.loss * 100, 1) + "% lost"));
    const head = (scope, n) => h("th", { scope }, badge(n.number), h("span", { class: "address" }, n.address));
    update($("links").tHead, h("tr", null, h("th", { scope: "col" }, "From ↓ to →"), nodes.map(n => head("col", n))));
    update($("links").tBodies[0], nodes.map(from => h("tr", null, head("row", from), nodes.map(to => to === from
        ? h("td", { class: "self" }, h("span", { class: "unseen" }, "itself"))
        : cell(ways.find(w => w.from === from && w.to === to))))));
}

const plus = (a, b, k = 1) => ({ x: a.x + b.x * k, y: a.y + b.y * k });
function unit(a, b) {
    const d = Math.hypot(b.x - a.x, b.y - a.y) || 1;
    return { x: (b.x - a.x) / d, y: (b.y - a.y) / d };
}
const at = p => `${p.x.toFixed(1)} ${p.y.toFixed(1)}`;

// A way over some points that keeps to its right, so that the way back stays beside it.
function road(points, kind) {
    const ahead = points.slice(1).map((p, i) => unit(points[i], p));
    const stops = points.map((p, i) => {
        const [u, v] = [ahead[i - 1] ?? ahead[i], ahead[i] ?? ahead[i - 1]];
        const k = 7 / Math.max(0.3, 1 + u.x * v.x + u.y * v.y);
        const beside = plus(p, { x: -u.y - v.y, y: u.x + v.x }, k);
        return i === 0 ? plus(beside, v, 30) : i === points.length - 1 ? plus(beside, u, -36) : beside;
    });
    return h("path", { d: "M" + stops.map(at).join("L"), class: kind, "marker-end": `url(#arrow-${kind})` });
}

function showDrawing(ways) {
    const count = nodes.length, turn = count === 4 ? -135 : count === 2 ? 180 : -90;
    const size = count === 1 ? 0 : count === 4 ? 158 : 140, isWide = count > 5;
    $("drawing").closest(".links").classList.toggle("wide", isWide);
    $("drawing").closest("section").hidden = count === 1;
    const place = new Map(nodes.map((n, i) => {
        const angle = (turn + 360 * i / count) * Math.PI / 180;
        return [n, { x: 230 + size * Math.cos(angle), y: 200 + size * Math.sin(angle) }];
    }));
    const lines = [], marks = [], detours = [];
    const line = (a, b, kind) => h("path", { d: `M${at(a)}L${at(b)}`, class: kind });
    const way = (w, kind) => road([w.from, ...w.over, w.to].map(n => place.get(n)), kind);
    nodes.forEach((a, i) => nodes.slice(i + 1).forEach(b => {
        const [there, back] = [[a, b], [b, a]].map(([from, to]) => ways.find(w => w.from === from && w.to === to));
        const u = unit(place.get(a), place.get(b)), side = { x: -u.y, y: u.x };
        const [from, to] = [plus(place.get(a), u, 30), plus(place.get(b), u, -30)];
        if (there.way === "unknown" || back.way === "unknown") return lines.push(line(from, to, "idle"));
        if (!isCut(there) && !isCut(back)) return lines.push(line(from, to, "open"));
        for (const [w, p, q, k] of [[there, from, to, 1], [back, to, from, -1]]) {
            if (!isCut(w)) { lines.push(way(w, "open")); continue; }
            const [start, end] = [plus(p, side, 7 * k), plus(q, side, 7 * k)];
            const x = { x: start.x + (end.x - start.x) * 0.36, y: start.y + (end.y - start.y) * 0.36 };
            lines.push(line(x, end, "gone"), line(start, x, "cut"));
            marks.push(h("g", { class: "stop" }, h("circle", { cx: x.x.toFixed(1), cy: x.y.toFixed(1), r: 9 }),
                h("path", { d: `M${at(plus(x, { x: -3.5, y: -3.5 }))}l7 7m0 -7l-7 7` })));
            if (w.way === "via" && w.over.every(n => place.has(n))) detours.push(way(w, "via"));
        }
    }));
    const shown = ways.find(w => `${w.from.number}-${w.to.number}` === lit && (w.way === "direct" || w.way === "via"));
    const light = shown?.over.every(n => place.has(n)) && way(shown, "lit");
    update($("scene"), h("g", { class: light ? "dim" : null }, lines, detours, marks), h("g", null, light),
        nodes.map(n => {
            const { x, y } = place.get(n), { mood, text } = stateOf(n), up = y < 199;
            const aside = isWide && Math.abs(x - 230) > 30 ? Math.sign(x - 230) : 0;
            const name = n.address.length > 22 ? "…" + n.address.slice(-21) : n.address;
            const line = (t, kind, down) => h("text", { x: x + aside * 36, y: (aside ? y - 2 : up ? y - 50 : y + 45) + down,
                class: kind + ["left", "", "right"][aside + 1] }, t);
            return h("g", { class: "node " + mood },
                h("circle", { cx: x, cy: y, r: 26 }), n.master && h("circle", { cx: x, cy: y, r: 21 }),
                h("text", { x, y: y + 7, class: "digit" }, String(n.number)),
                line(name, "", 0), line(n.master ? `master, ${text}` : text, "state ", 15));
        }));
}

// ---- Nodes, requests, events ----

function showNodes() {
    update($("nodes"), nodes.map(n => {
        const s = n.status, c = s?.counters ?? {}, { mood, text } = stateOf(n);
        const fact = (name, value, bad) => value !== undefined && value !== null
            && h("div", { class: bad ? "bad" : null }, h("dt", null, name), h("dd", null, value));
        const others = nodes.filter(o => o !== n && memberOf(o.status, n)?.reachable).map(o => o.address);
        const why = s ? s.why : others.length ? `Still reached by ${list(others)}.` : "No node reaches it.";
        return h("article", { class: mood, "aria-labelledby": "node-" + n.number },
            h("h3", { id: "node-" + n.number }, badge(n.number), h("span", null, n.address),
                n.master && h("span", { class: "tag" }, "Master")),
            h("p", { class: "state" }, moodIcon(mood), text[0].toUpperCase() + text.slice(1),
                n === here && h("span", { class: "soft" }, " · this page")),
            why && h("p", { class: "soft" }, why),
            h("dl", null, fact("Votes", n.votes),
                fact("Shards owned", s && c.shardsHeld !== undefined ? `${c.shardsHeld} of ${s.shards}` : null),
                fact("Keys", c.keys?.toLocaleString("en")),
                fact("Records behind", c.behind?.toLocaleString("en"), c.behind > 0),
                fact("Memory", s?.memoryBytes ? bytes(s.memoryBytes) : null),
                fact("Disk free", s?.store && (s.store.kind === "memory" ? "in memory" : s.store.freeBytes < 0 ? "not known"
                    : bytes(s.store.freeBytes) + (s.store.full ? ", full" : "")), s?.store?.full),
                fact("Running for", s?.uptimeMs ? span(s.uptimeMs) : null)));
    }));
}

// How much a count of all nodes grew in the last milliseconds; a node that started anew begins at 0.
function growth(kind, field, ms) {
    const now = samples.at(-1), before = samples.findLast(s => s.at <= now.at - ms) ?? samples[0];
    const count = status => status?.operations?.find(o => o.kind === kind)?.[field] ?? 0;
    let sum = 0;
    for (const [address, status] of now.nodes)
        if (before.nodes.has(address)) sum += Math.max(0, count(status) - count(before.nodes.get(address)));
    return { sum, perSecond: now.at > before.at ? sum * 1000 / (now.at - before.at) : 0 };
}

function sparkline(rates) {
    const top = Math.max(1, ...rates);
    const points = rates.map((r, i) => at({ x: 119 - (rates.length - 1 - i) * 0.66, y: 26 - r / top * 23 }));
    return h("svg", { viewBox: "0 0 120 28", class: "spark", "aria-hidden": "true" },
        h("path", { d: "M0 26.5H120", class: "base" }), points.length > 1 && h("path", { d: "M" + points.join("L") }));
}

function showOperations() {
    const all = nodes.flatMap(n => n.status?.operations ?? []);
    const rows = [...new Set(all.map(o => o.kind))].map(kind => {
        const same = all.filter(o => o.kind === kind), rate = growth(kind, "done", 5000).perSecond;
        trends.set(kind, [...(trends.get(kind) ?? []), ...(samples.length > 2 ? [rate] : [])].slice(-180));
        const slowest = field => micros(same.reduce((most, o) => o[field] > (most ?? -1) ? o[field] : most, null));
        const trouble = field => {
            const more = growth(kind, field, 60000).sum;
            return h("td", { class: more ? "bad" : null }, number(same.reduce((sum, o) => sum + (o[field] ?? 0), 0)),
                more > 0 && h("span", { class: "small bad" }, `+${number(more)} just now`));
        };
        return h("tr", null, h("th", { scope: "row" }, kind.replace(/(?<=[a-z])[A-Z]/g, c => " " + c.toLowerCase())),
            h("td", { class: "big" }, number(rate, rate < 10 ? 1 : 0)), h("td", null, slowest("p50Micros")),
            h("td", null, slowest("p99Micros")), trouble("refused"), trouble("unknown"),
            h("td", null, sparkline(trends.get(kind))));
    });
    update($("operations").tBodies[0], rows.length ? rows : h("tr", null, h("td", { colspan: 7 }, "No requests yet.")));
}

function showEvents(events) {
    update($("events"), events.length ? events.map(e => h("li", { class: e.isBad ? "bad" : "good" },
        icon(e.isBad ? "warn" : "good"),
        h("time", { datetime: new Date(e.atMs).toISOString() }, clock(e.atMs)),
        h("span", null, e.text, h("span", { class: "soft" }, ` Seen by ${e.node}`))))
        : h("li", null, "Nothing happened yet."));
    const newest = events[0] ? `${events[0].atMs} ${events[0].text}` : "";
    if (lastEvent !== null && newest !== lastEvent) $("news").textContent = events[0]?.text ?? "";
    lastEvent = newest;
}

function showSummary({ mood, text }) {
    $("top").dataset.mood = mood;
    update($("summary"), moodIcon(mood), h("span", null, text));
    document.title = `${{ good: "✓", warn: "!", bad: "✕" }[mood]} ${text} – Firecloud`;
}

function show(cluster) {
    take(cluster);
    const ways = pairs();
    document.body.classList.remove("stale");
    showSummary(summarize(ways));
    update($("here"), here?.address ?? "");
    update($("notes"), notesOf(ways));
    for (const part of [showLinks, showDrawing, showNodes, showOperations]) part(ways);
    showEvents(cluster.events ?? []);
    update($("addresses"), nodes.map(n => h("option", { value: n.address })));
}

function connect() {
    const source = new EventSource("api/v1/events");
    source.addEventListener("cluster", message => show(JSON.parse(message.data)));
    source.addEventListener("error", () => {
        document.body.classList.add("stale");
        showSummary({ mood: "bad", text: "This node does not answer." });
        update($("notes"), h("li", { class: "bad" }, icon("warn"), h("span", null, "Trying again. ",
            lastHeard && `What you see below is from ${clock(lastHeard)}.`)));
        // A browser gives up after an answer that is no stream.
        if (source.readyState === EventSource.CLOSED) setTimeout(connect, 3000);
    });
}
connect();
for (const kind of ["mouseover", "mouseleave"]) $("links").addEventListener(kind, e => {
    const cell = kind === "mouseover" && e.target.closest("td[data-way]");
    lit = cell && `${cell.dataset.from}-${cell.dataset.to}`;
    showDrawing(pairs());
});

// ---- Keys and members ----

async function call(method, path, body, headers) {
    const isRead = method === "GET";
    const reply = await fetch("api/v1/" + path, { method, body, headers: isRead ? {} : { "X-Firecloud": "1", ...headers } })
        .catch(() => null);
    if (!reply) return isRead ? { ok: false, error: "This node does not answer." }
        : { ok: false, answer: "unknown", error: "This node does not answer. Nobody can tell whether it was done." };
    const data = await reply.json().catch(() => ({}));
    return { ...data, ok: reply.ok, status: reply.status,
        error: reply.ok ? null : data.error ?? `The node answered ${reply.status}.` };
}
function answer(id, mood, text) {
    $(id).className = "answer " + mood;
    update($(id), text && [moodIcon(mood), h("span", null, text)]);
}
const fail = (id, reply) => answer(id, reply.answer === "unknown" ? "warn" : "bad", reply.error);

let opened = null, found = [], next = null, search = 0;
const keyPath = key => "keys/" + encodeURIComponent(key), nowThere = () => Date.now() + clockAhead;

async function find(more) {
    const mine = ++search, prefix = $("prefix").value;
    const after = more && next !== null ? "&after=" + encodeURIComponent(next) : "";
    const reply = await call("GET", `keys?prefix=${encodeURIComponent(prefix)}&count=100${after}`);
    if (mine !== search) return;
    if (reply.ok) [found, next] = [[...new Set([...(more ? found : []), ...reply.keys])].sort(), reply.next ?? null];
    const count = next && !found.length ? "None found yet; there are more keys to look at."
        : found.length ? many(found.length, "key") + (next ? ", and more" : "") : "No such key.";
    update($("key-count"), reply.error ?? count);
    $("key-more").hidden = next === null;
    showKeys();
}
const showKeys = () => update($("key-list"), found.map(key =>
    h("li", null, h("button", { type: "button", "aria-current": key === opened?.key && "true" }, key))));

function showFacts() {
    const isOpen = opened && opened.key === $("key-name").value;
    $("key-delete").disabled = !$("key-name").value;
    arm(false);
    update($("key-facts"), !isOpen ? "Not opened: Save makes a new key." : `Version ${opened.version}. `
        + (opened.expiresAtMs ? `Expires at ${clock(opened.expiresAtMs - clockAhead)}.` : "Never expires."));
}
function edit(now, name, text, isBytes, expires) {
    opened = now;
    [$("key-name").value, $("key-value").value, $("key-bytes").checked, $("key-expires").value] = [name, text, isBytes, expires];
    showFacts();
    showKeys();
}

async function open(key) {
    const reply = await call("GET", keyPath(key));
    if (reply.status === 404) edit(null, key, $("key-value").value, $("key-bytes").checked, $("key-expires").value);
    if (!reply.ok) return fail("key-answer", reply);
    const left = reply.expiresAtMs ? Math.max(1, Math.round((reply.expiresAtMs - nowThere()) / 1000)) : "";
    edit({ key, version: reply.version, expiresAtMs: reply.expiresAtMs, left: String(left) }, key, reply.text ?? "", false, left);
    // A text field changes some line ends; such a value is only safe as Base64.
    if (reply.text === null || $("key-value").value !== reply.text)
        [$("key-value").value, $("key-bytes").checked] = [reply.base64, true];
    answer("key-answer", "good", "");
}

async function save() {
    const key = $("key-name").value, seconds = $("key-expires").value;
    let value = new TextEncoder().encode($("key-value").value);
    if (!key) return answer("key-answer", "bad", "Write the name of the key first.");
    if (!$("key-expires").checkValidity()) return answer("key-answer", "bad", "The seconds must be a number above 0.");
    try {
        if ($("key-bytes").checked) value = Uint8Array.from(atob($("key-value").value), c => c.charCodeAt(0));
    } catch {
        return answer("key-answer", "bad", "The value is no Base64.");
    }
    if (opened?.key !== key) {
        const there = await call("GET", keyPath(key));
        if (!there.ok && there.status !== 404) return fail("key-answer", there);
        opened = there.ok ? { key, version: there.version, expiresAtMs: there.expiresAtMs } : null;
        showFacts();
        if (there.ok) return answer("key-answer", "warn", "This key is there already. Save again to write over its value.");
    }
    // An absent key has the version "none". The node keeps an unchanged expiration, so a sliding one stays sliding.
    const keeps = Boolean(seconds) && seconds === opened?.left;
    const at = !seconds ? null : keeps ? opened.expiresAtMs : nowThere() + seconds * 1000;
    const expires = at === null ? "" : `?expiresMs=${keeps ? "keep" : Math.max(1, Math.round(at - nowThere()))}`;
    const reply = await call("PUT", keyPath(key) + expires, value, { "If-Match": opened?.version ?? "none" });
    if (!reply.ok) return fail("key-answer", reply);
    opened = { key, version: reply.version, expiresAtMs: at, left: seconds };
    showFacts();
    answer("key-answer", "good", "Saved.");
    find();
}

let isArmed = false;
function arm(now) {
    isArmed = now;
    $("key-delete").textContent = now ? "Really delete it?" : "Delete";
}
async function remove(click) {
    const key = $("key-name").value;
    if (click.detail > 1) return;
    arm(!isArmed);
    if (isArmed) return answer("key-answer", "warn", `Press again to delete “${key}” for good.`);
    const reply = await call("DELETE", keyPath(key));
    if (!reply.ok) return fail("key-answer", reply);
    edit(null, "", "", false, "");
    answer("key-answer", "good", `“${key}” is deleted.`);
    find();
}

$("keys-form").addEventListener("submit", e => {
    e.preventDefault();
    if (document.activeElement === $("key-name")) open($("key-name").value);
    else if (document.activeElement === $("key-expires")) save();
    else find();
});
$("key-list").addEventListener("click", e => e.target.closest("button") && open(e.target.closest("button").textContent));
$("key-name").addEventListener("input", showFacts);
$("key-more").addEventListener("click", () => find(true));
$("key-open").addEventListener("click", () => open($("key-name").value));
$("key-new").addEventListener("click", () => {
    edit(null, "", "", false, "");
    answer("key-answer", "good", "");
    $("key-name").focus();
});
$("key-save").addEventListener("click", save);
$("key-delete").addEventListener("click", remove);
$("key-delete").addEventListener("blur", () => arm(false));
showFacts();

const orders = {
    replace: { old: "The member that goes", new: "The machine that comes", help: "Start the new machine with an empty folder." },
    address: { old: "Its address until now", new: "Its new address", help: "Start it there with the folder that it has." },
    add: { new: "The machine that comes", votes: true, help: "Start the new machine with an empty folder." },
    remove: { old: "The member that goes", help: "Its node stops by itself." },
    "move-master": { old: "The next master", help: "The two members exchange their votes." },
    abort: { help: "What was done of the change stays." },
};
let planned = null;
function order() {
    const order = $("member-order").value, fields = orders[order];
    return { order, old: fields.old ? $("member-old").value.trim() : "", new: fields.new ? $("member-new").value.trim() : "",
        votes: fields.votes ? Number($("member-votes").value) : 1, forced: $("member-forced").checked };
}
function showOrder() {
    const fields = orders[$("member-order").value];
    for (const name of ["old", "new", "votes"]) {
        const input = $("member-" + name);
        input.parentElement.hidden = !fields[name];
        input.required = Boolean(fields[name]);
        if (name !== "votes") input.previousElementSibling.textContent = fields[name] ?? name;
    }
    $("member-help").textContent = fields.help;
    $("member-do").disabled = planned === null || planned !== JSON.stringify(order());
}
async function change(dryRun) {
    const what = order();
    planned = null;
    showOrder();
    const reply = await call("POST", "members", JSON.stringify({ ...what, dryRun }), { "Content-Type": "application/json" });
    if (!reply.ok) return fail("member-answer", reply);
    if (dryRun) planned = JSON.stringify(what);
    answer("member-answer", "good", reply.message);
    showOrder();
}
$("member-form").addEventListener("input", showOrder);
$("member-form").addEventListener("submit", e => { e.preventDefault(); change(true); });
$("member-do").addEventListener("click", () => change(false));
showOrder();
