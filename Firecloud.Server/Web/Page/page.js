// The web UI of a node. It shows the live cluster status and lets an operator edit keys and change the membership through /api/v1.
const $ = id => document.getElementById(id);
const svgTags = new Set(["svg", "g", "path", "circle", "text"]);

function h(tag, attributes, ...children) {
    const e = svgTags.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
    for (const [name, value] of Object.entries(attributes ?? {}))
        if (value !== null && value !== undefined && value !== false) e.setAttribute(name, value);
    e.append(...children.flat(9).filter(c => c !== null && c !== undefined && c !== false));
    return e;
}

// Patches only the DOM nodes that differ, so that text selection, scroll position and screen reader focus are preserved.
function update(parent, ...children) {
    const old = [...parent.childNodes], fresh = [...h("div", null, children).childNodes];
    fresh.forEach((now, i) => {
        const oldNode = old[i];
        if (!oldNode) parent.append(now);
        else if (oldNode.isEqualNode(now)) return;
        else if (oldNode.nodeType !== Node.ELEMENT_NODE || oldNode.nodeName !== now.nodeName) oldNode.replaceWith(now);
        else {
            for (const a of [...oldNode.attributes]) if (!now.hasAttribute(a.name)) oldNode.removeAttribute(a.name);
            for (const a of now.attributes) if (oldNode.getAttribute(a.name) !== a.value) oldNode.setAttribute(a.name, a.value);
            update(oldNode, ...now.childNodes);
        }
    });
    old.slice(fresh.length).forEach(n => n.remove());
}

const formatNumber = (n, digits = 0) => n.toLocaleString("en", { maximumFractionDigits: digits });
const pluralize = (n, singular, plural = singular + "s") => `${formatNumber(n)} ${n === 1 ? singular : plural}`;
const formatList = (texts, conjunction = "and") =>
    texts.length < 2 ? texts.join("") : `${texts.slice(0, -1).join(", ")} ${conjunction} ${texts.at(-1)}`;
const formatMicros = n => n === null || n === undefined ? "–"
    : n < 9950 ? formatNumber(n / 1000, n < 995 ? 2 : 1) + " ms" : n < 1e6 ? formatNumber(n / 1000) + " ms" : formatNumber(n / 1e6, 1) + " s";
function formatBytes(n) {
    const step = n < 1024 ? 0 : Math.min(4, Math.floor(Math.log2(n) / 10));
    return formatNumber(n / 1024 ** step, n / 1024 ** step < 10 ? 1 : 0) + " " + ["B", "KiB", "MiB", "GiB", "TiB"][step];
}
function formatDuration(ms) {
    const m = Math.floor(ms / 60000);
    return m < 1 ? pluralize(Math.floor(ms / 1000), "second") : m < 120 ? pluralize(m, "minute")
        : m < 2880 ? pluralize(Math.floor(m / 60), "hour") : pluralize(Math.floor(m / 1440), "day");
}
function formatTime(ms) {
    const at = new Date(ms), time = at.toLocaleTimeString("en-GB");
    return at.toDateString() === new Date().toDateString() ? time
        : at.toLocaleDateString("en-GB", { day: "numeric", month: "short" }) + " " + time;
}
const icons = {
    direct: "M2 8H13M9 4L13 8L9 12", via: "M2 12C3 2 11 2 13 10M9.5 8L13 11L15 6.5", none: "M3 3L13 13M13 3L3 13",
    unknown: "M5 6C5 2 11 2 11 6C11 8 8 8 8 10.5M8 13V13.5", good: "M2.5 8.5L6.5 12.5L13.5 4",
    warn: "M8 1.8L15 14.2H1ZM8 6.4V9.6M8 11.9V12",
};
const icon = name =>
    h("svg", { viewBox: "0 0 16 16", class: "icon " + name, "aria-hidden": "true" }, h("path", { d: icons[name] }));
const severityIcon = severity => icon(severity === "bad" ? "none" : severity);
const badge = n => h("span", { class: "number" }, String(n));

// ---- Cluster status ----

let nodes = [], localNode = null, samples = [], trends = new Map();
let highlightedLink = null, lastEvent = null, clockOffsetMs = 0, lastUpdateMs = null;

function applySnapshot(cluster) {
    const views = cluster.nodes.map(n => n.status).filter(Boolean).sort((a, b) => (b.epoch ?? 0) - (a.epoch ?? 0));
    const findMember = address => views.flatMap(v => v.members ?? []).find(m => m.address === address);
    nodes = cluster.nodes.map((n, i) => {
        const member = findMember(n.address);
        return { address: n.address, status: n.status, number: n.status?.node ?? member?.node ?? i,
            votes: member?.votes, master: member?.master ?? false };
    });
    localNode = nodes.find(n => n.number === cluster.node);
    [clockOffsetMs, lastUpdateMs] = [cluster.timeMs - Date.now(), Date.now()];
    samples.push({ at: cluster.timeMs, nodes: new Map(nodes.filter(n => n.status).map(n => [n.address, n.status])) });
    while (samples.length > 2 && samples[1].at < cluster.timeMs - 60000) samples.shift();
}

const getMemberStatus = (status, node) => status?.members?.find(m => m.node === node.number);
const isLinkDown = w => w.kind === "via" || w.kind === "none";
const findDownLinks = routes => routes.filter(w => isLinkDown(w) && w.to.status);

// Describes the route between two nodes. The sender reports the route, and the receiver reports whether datagrams arrive directly.
function describeRoute(from, to) {
    const member = getMemberStatus(from.status, to), route = member?.route;
    const kind = !route ? "unknown" : route === "direct" || route === "none" ? route : "via";
    const relays = kind !== "via" ? [] : route.replace(/^via /, "").split(" and ")
        .map(a => nodes.find(n => n.address === a) ?? { address: a, number: a });
    const link = member?.link, before = samples.length > 1 && getMemberStatus(samples[0].nodes.get(from.address), to)?.link;
    const getIncrease = field => link ? link[field] - (before ? before[field] : 0) : 0;
    return { from, to, kind, relays, roundTrip: link?.roundTripMicros || null,
        loss: getIncrease("datagramsOut") > 0 ? Math.max(0, getIncrease("datagramsLost") / getIncrease("datagramsOut")) : null,
        isNotReceived: kind === "direct" && getMemberStatus(to.status, from)?.directLinkUp === false };
}
const getAllRoutes = () => nodes.flatMap(from => nodes.filter(to => to !== from).map(to => describeRoute(from, to)));

function describeNode({ status }) {
    if (!status) return { severity: "bad", text: "not responding" };
    if (status.suspensionReason) return { severity: "bad", text: "suspended" };
    if (status.serving && status.state === "voting" && status.health?.problem)
        return { severity: "warn", text: `unhealthy (${status.health.problem})` };
    if (status.serving && status.state === "voting")
        return status.store?.full ? { severity: "warn", text: "serving, store full" } : { severity: "good", text: "serving" };
    if (status.votesReachable < status.votesNeeded) return { severity: "bad", text: "without a quorum" };
    if (status.state === "recovering") return { severity: "warn", text: "recovering" };
    return { severity: "bad", text: status.serving ? "not voting" : "not serving" };
}

// Returns the addresses of the members whose failure would leave the cluster without a healthy quorum. The list is empty if the
// cluster tolerates the failure of any single member, or if no node is serving.
function findCriticalMembers() {
    const status = [localNode, ...nodes].find(n => n?.status?.serving)?.status;
    const healthy = (status?.members ?? []).filter(m => m.voting && m.reachable && !m.slow);
    const votes = healthy.reduce((sum, m) => sum + m.votes, 0);
    return healthy.filter(m => Math.min(votes, status.votesReachable) - m.votes < status.votesNeeded).map(m => m.address);
}

// Describes a zone whose loss would leave the other members without a quorum.
function describeCriticalZone() {
    const members = localNode?.status?.members ?? [], countVotes = group => group.reduce((sum, m) => sum + m.votes, 0);
    const zones = Map.groupBy(members, m => nodes.find(n => n.address === m.address)?.status?.zone);
    const [zone] = [...zones].find(([name, group]) => name && 2 * countVotes(group) >= countVotes(members)) ?? [];
    return zone && `No quorum remains if zone “${zone}” fails.`;
}

const formatVotes = status => `reachable votes: ${status.votesReachable}, quorum: ${status.votesNeeded}`;

function summarize(routes) {
    const s = localNode?.status, serving = nodes.filter(n => n.status?.serving).length, down = findDownLinks(routes);
    const faults = (s?.scaleOut?.cells ?? []).map(c => c.fault).filter(Boolean);
    if (faults.length) return { severity: "bad", text: faults.join(" ") };
    if (s && !s.serving)
        return { severity: "bad", text: s.votesReachable < s.votesNeeded
            ? `This node has no quorum and is not serving requests (${formatVotes(s)}).`
            : `This node is not serving requests. ${s.notVotingReason ?? ""}`.trim() };
    const lost = (s?.scaleOut?.cells ?? []).filter(c => !c.quorumReachable && c.shards > 0);
    if (lost.length)
        return { severity: "bad", text: `This node cannot reach a quorum of ${formatList(lost.map(c => "cell " + c.id))}.` };
    const unhealthy = nodes.filter(n => !n.status?.serving || n.status.state !== "voting" || n.status.health?.problem);
    const memberRisk = findCriticalMembers().length > 0 && (nodes.length === 1 ? "A single-node cluster cannot tolerate a failure."
        : `${unhealthy.length ? "Another" : "A single"} member failure could stop the cluster.`);
    const risk = [memberRisk, describeCriticalZone()].filter(Boolean).join(" ");
    if (unhealthy.length) {
        const count = serving === 0 ? "No node is serving."
            : `${serving} of ${pluralize(nodes.length, "node")} ${serving === 1 ? "is" : "are"} serving.`;
        const details = [...Map.groupBy(unhealthy, n => describeNode(n).text)].map(([text, group]) =>
            `${formatList(group.map(n => n.address))} ${group.length === 1 ? "is" : "are"} ${text}.`);
        return { severity: serving ? "warn" : "bad", text: [count, ...details, risk].filter(Boolean).join(" ") };
    }
    const full = nodes.filter(n => n.status.store?.full).length, changing = nodes.some(n => n.status.change);
    const relayed = down.every(w => w.relays.length) ? ", so traffic is relayed." : ".";
    const where = s?.scaleOut?.cells.length > 1 ? ` of cell ${s.scaleOut.cell}` : "";
    const degraded = (s?.scaleOut?.cells ?? []).filter(c => c.id !== s.scaleOut.cell && c.responsive.length < c.members.length);
    const text = [nodes.length === 1 ? `The node${where} is serving.`
            : `${nodes.length === 2 ? "Both" : "All " + nodes.length} nodes${where} are serving.`,
        degraded.length && `Some members of ${formatList(degraded.map(c => "cell " + c.id))} are not responding.`,
        risk,
        down.length && pluralize(down.length, "link is", "links are") + " down" + relayed,
        full && `${pluralize(full, "store is", "stores are")} full.`,
        changing && "A membership change is in progress."].filter(Boolean).join(" ");
    return { severity: risk || degraded.length || down.length || full || changing ? "warn" : "good", text };
}

function buildNotes(routes) {
    const s = localNode?.status, notes = [], master = nodes.find(n => n.master), critical = findCriticalMembers();
    const addNote = (severity, ...text) => notes.push(h("li", { class: severity }, severityIcon(severity), h("span", null, text)));
    if (master) addNote(master.status ? "good" : "bad", `Master: ${master.address}`, !master.status && " (not responding)");
    if (s) addNote(s.votesReachable < s.votesNeeded ? "bad" : critical.length ? "warn" : "good",
        `Reachable votes: ${s.votesReachable} (quorum: ${s.votesNeeded}, total: ${s.members.reduce((sum, m) => sum + m.votes, 0)})`,
        s.serving && critical.length > 0 && `. The cluster loses its quorum if ${formatList(critical, "or")} fails.`);
    if (s?.refusesCacheWrites) addNote("warn", "Cache writes are refused, because eviction has not freed enough space.");
    if (s?.change) addNote("warn", `Membership change in progress: ${s.change}`);
    for (const n of nodes) {
        if (n.status?.store?.full) addNote("bad", `The disk of ${n.address} is full, so the node cannot store new values.`);
        else if (n.status?.store?.low) addNote("warn", `The store of ${n.address} is nearly full.`);
        if (n.status?.store?.movedAsideDirectories?.length)
            addNote("warn", `${n.address} moved corrupt data aside to ${n.status.store.movedAsideDirectories.join(", ")}`);
    }
    const down = findDownLinks(routes);
    for (const w of down.slice(0, 4))
        addNote(w.kind === "via" ? "warn" : "bad", `The link from ${w.from.address} to ${w.to.address} is down. `,
            w.kind === "via" ? `Traffic is relayed through ${formatList(w.relays.map(n => n.address))}.` : "There is no other route.");
    if (down.length > 4) addNote("warn", `${pluralize(down.length - 4, "more link is", "more links are")} down. See the links table.`);
    return notes;
}

// ---- Cells ----

function buildCellHealth(cell) {
    const responding = `${cell.responsive.length} of ${cell.members.length} members respond`;
    const [severity, text] = cell.fault ? ["bad", cell.fault]
        : !cell.quorumReachable ? ["bad", `no reachable quorum, ${responding}`]
        : cell.responsive.length < cell.members.length ? ["warn", `degraded, ${responding}`] : ["good", "healthy"];
    return h("td", { class: severity }, severityIcon(severity), " ", text);
}

function showCells() {
    const map = localNode?.status?.scaleOut, control = map?.controlPlane;
    $("cells").closest("section").hidden = !map?.clusterId;
    if (!map) return;
    const progress = nodes.map(n => n.status?.scaleOut?.exportProgress).find(p => typeof p === "number");
    update($("cells").tBodies[0], map.cells.map(c => h("tr", null,
        h("th", { scope: "row" }, String(c.id), c.id === map.cell && h("span", { class: "soft" }, " · this cell")),
        h("td", null, c.state),
        buildCellHealth(c),
        h("td", null, formatNumber(c.shards), c.importing > 0 && `, importing ${c.importing}`,
            c.exporting > 0 && `, exporting ${c.exporting}`,
            c.exporting > 0 && c.id === map.cell && progress !== undefined && ` (${formatNumber(progress * 100)}% copied)`),
        h("td", null, c.members.map(m => c.responsive.includes(m) ? m : `${m} (not responding)`).join(", ")))));
    const members = map.cells.flatMap(c => c.members);
    const spares = (control?.nodes ?? []).filter(n => n.spare && n.reachable && !members.includes(n.address)).map(n => n.address);
    update($("balancer"), [`Spares: ${spares.length ? formatList(spares) : "none"}.`,
        control?.balancerNode ? `Balancer: ${map.balancer}, on ${control.balancerNode}.` : "No node runs the balancer.",
        nodes.map(n => n.status?.scaleOut?.controlPlane?.decision).find(Boolean)].filter(Boolean).join(" "));
}

// ---- Links table and diagram ----

const formatRoute = w => w.kind === "direct" ? "Direct" : w.kind === "none" ? "No route" : w.kind === "unknown" ? "Unknown"
    : "Via " + formatList(w.relays.map(n => String(n.number)));

function showLinks(routes) {
    const cell = w => h("td", { "data-from": w.from.number, "data-to": w.to.number, "data-route": w.kind },
        h("span", { class: "route" }, icon(w.kind), formatRoute(w)),
        w.isNotReceived && h("span", { class: "small bad" }, "no packets received"),
        w.kind !== "none" && w.roundTrip && h("span", { class: "small" }, formatMicros(w.roundTrip)),
        w.kind !== "none" && w.loss !== null && h("span", { class: w.loss > 0.01 ? "small bad" : "small" },
            w.loss > 0 && w.loss < 0.001 ? "<0.1% loss" : formatNumber(w.loss * 100, 1) + "% loss"));
    const head = (scope, n) => h("th", { scope }, badge(n.number), h("span", { class: "address" }, n.address));
    update($("links").tHead, h("tr", null, h("th", { scope: "col" }, "From ↓ to →"), nodes.map(n => head("col", n))));
    update($("links").tBodies[0], nodes.map(from => h("tr", null, head("row", from), nodes.map(to => to === from
        ? h("td", { class: "self" }, h("span", { class: "visually-hidden" }, "same node"))
        : cell(routes.find(w => w.from === from && w.to === to))))));
}

const addVector = (a, b, k = 1) => ({ x: a.x + b.x * k, y: a.y + b.y * k });
function unitVector(a, b) {
    const d = Math.hypot(b.x - a.x, b.y - a.y) || 1;
    return { x: (b.x - a.x) / d, y: (b.y - a.y) / d };
}
const formatPoint = p => `${p.x.toFixed(1)} ${p.y.toFixed(1)}`;

// Draws an arrow through the points. The arrow is offset to the right, so that it does not overlap the arrow of the reverse route.
function drawArrow(points, kind) {
    const ahead = points.slice(1).map((p, i) => unitVector(points[i], p));
    const stops = points.map((p, i) => {
        const [u, v] = [ahead[i - 1] ?? ahead[i], ahead[i] ?? ahead[i - 1]];
        const k = 7 / Math.max(0.3, 1 + u.x * v.x + u.y * v.y);
        const beside = addVector(p, { x: -u.y - v.y, y: u.x + v.x }, k);
        return i === 0 ? addVector(beside, v, 30) : i === points.length - 1 ? addVector(beside, u, -36) : beside;
    });
    return h("path", { d: "M" + stops.map(formatPoint).join("L"), class: kind, "marker-end": `url(#arrow-${kind})` });
}

function showDiagram(routes) {
    const count = nodes.length, turn = count === 4 ? -135 : count === 2 ? 180 : -90;
    const size = count === 1 ? 0 : count === 4 ? 158 : 140, isWide = count > 5;
    $("drawing").closest(".links").classList.toggle("wide", isWide);
    $("drawing").closest("section").hidden = count === 1;
    const positions = new Map(nodes.map((n, i) => {
        const angle = (turn + 360 * i / count) * Math.PI / 180;
        return [n, { x: 230 + size * Math.cos(angle), y: 200 + size * Math.sin(angle) }];
    }));
    const lines = [], marks = [], relayedRoutes = [];
    const line = (a, b, kind) => h("path", { d: `M${formatPoint(a)}L${formatPoint(b)}`, class: kind });
    const drawRoute = (w, kind) => drawArrow([w.from, ...w.relays, w.to].map(n => positions.get(n)), kind);
    nodes.forEach((a, i) => nodes.slice(i + 1).forEach(b => {
        const [forward, back] = [[a, b], [b, a]].map(([from, to]) => routes.find(w => w.from === from && w.to === to));
        const u = unitVector(positions.get(a), positions.get(b)), side = { x: -u.y, y: u.x };
        const [from, to] = [addVector(positions.get(a), u, 30), addVector(positions.get(b), u, -30)];
        if (forward.kind === "unknown" || back.kind === "unknown") return lines.push(line(from, to, "idle"));
        if (!isLinkDown(forward) && !isLinkDown(back)) return lines.push(line(from, to, "open"));
        for (const [w, p, q, k] of [[forward, from, to, 1], [back, to, from, -1]]) {
            if (!isLinkDown(w)) { lines.push(drawRoute(w, "open")); continue; }
            const [start, end] = [addVector(p, side, 7 * k), addVector(q, side, 7 * k)];
            const x = { x: start.x + (end.x - start.x) * 0.36, y: start.y + (end.y - start.y) * 0.36 };
            lines.push(line(x, end, "gone"), line(start, x, "cut"));
            marks.push(h("g", { class: "stop" }, h("circle", { cx: x.x.toFixed(1), cy: x.y.toFixed(1), r: 9 }),
                h("path", { d: `M${formatPoint(addVector(x, { x: -3.5, y: -3.5 }))}l7 7m0 -7l-7 7` })));
            if (w.kind === "via" && w.relays.every(n => positions.has(n))) relayedRoutes.push(drawRoute(w, "via"));
        }
    }));
    const shown = routes.find(w => `${w.from.number}-${w.to.number}` === highlightedLink && (w.kind === "direct" || w.kind === "via"));
    const highlight = shown?.relays.every(n => positions.has(n)) && drawRoute(shown, "lit");
    update($("scene"), h("g", { class: highlight ? "dim" : null }, lines, relayedRoutes, marks), h("g", null, highlight),
        nodes.map(n => {
            const { x, y } = positions.get(n), { severity, text } = describeNode(n), up = y < 199;
            const aside = isWide && Math.abs(x - 230) > 30 ? Math.sign(x - 230) : 0;
            const name = n.address.length > 22 ? "…" + n.address.slice(-21) : n.address;
            const line = (t, kind, down) => h("text", { x: x + aside * 36, y: (aside ? y - 2 : up ? y - 50 : y + 45) + down,
                class: kind + ["left", "", "right"][aside + 1] }, t);
            return h("g", { class: "node " + severity },
                h("circle", { cx: x, cy: y, r: 26 }), n.master && h("circle", { cx: x, cy: y, r: 21 }),
                h("text", { x, y: y + 7, class: "digit" }, String(n.number)),
                line(name, "", 0), line(n.master ? `master, ${text}` : text, "state ", 15));
        }));
}

// ---- Nodes, requests, events ----

// The counters, thresholds and normal amounts are those of Backlog.cs.
const BACKLOGS = [
    ["behind", 100000, 0, "Records behind"],
    ["expirationLagSeconds", 60, 6, "Expiration lag (s)"],
    ["tombstones", 1000000, 100000, "Tombstones"],
    ["staleCommitSlots", 10000, 1000, "Stale commit slots"],
    ["recordsToErase", 100000, 10000, "Records to erase"],
    ["garbagePages", 1000000, 100000, "Garbage pages"],
    ["garbagePostponedSeconds", 3600, 360, "Garbage collection postponed (s)"],
];

function describeTransfer({ kind, progress, recordsPerSecond, remainingMs }) {
    return `The ${kind} is ${Math.floor(progress * 100)}% complete`
        + (recordsPerSecond ? `, ${formatNumber(recordsPerSecond)} records/s` : "")
        + (remainingMs ? `, ${formatDuration(remainingMs)} left.` : ".");
}

function showNodes() {
    update($("nodes"), nodes.map(n => {
        const s = n.status, c = s?.counters ?? {}, { severity, text } = describeNode(n);
        const detailRow = (name, value, bad) => value !== undefined && value !== null
            && h("div", { class: bad ? "bad" : null }, h("dt", null, name), h("dd", null, value));
        const others = nodes.filter(o => o !== n && getMemberStatus(o.status, n)?.reachable).map(o => o.address);
        const reason = s ? s.notVotingReason ?? s.health?.description : others.length ? `Still reachable from ${formatList(others)}.` : "Unreachable from all other nodes.";
        return h("article", { class: severity, "aria-labelledby": "node-" + n.number },
            h("h3", { id: "node-" + n.number }, badge(n.number), h("span", null, n.address),
                n.master && h("span", { class: "tag" }, "Master")),
            h("p", { class: "state" }, severityIcon(severity), text[0].toUpperCase() + text.slice(1),
                n === localNode && h("span", { class: "soft" }, " · this node")),
            reason && h("p", { class: "soft" }, reason),
            ...(s?.transfers ?? []).map(transfer => h("p", { class: "soft" }, describeTransfer(transfer))),
            h("dl", null, detailRow("Votes", n.votes),
                detailRow("Zone", s?.zone),
                detailRow("Version", s?.version),
                detailRow("Shards owned", s && c.shardsOwned !== undefined
                    ? `${c.shardsOwned} of ${s.scaleOut?.cells.find(cell => cell.id === s.scaleOut.cell)?.shards ?? s.shards}` : null),
                detailRow("Keys", c.keys?.toLocaleString("en")),
                ...BACKLOGS.filter(([counter, , normal]) => c[counter] > normal).map(([counter, threshold, , name]) =>
                    detailRow(name, c[counter].toLocaleString("en"), c[counter] > threshold)),
                detailRow("Throttled writes", c.throttledWrites ? c.throttledWrites.toLocaleString("en") : null),
                detailRow("Memory", s?.memoryBytes ? formatBytes(s.memoryBytes) : null),
                detailRow("Space left", s?.store && (s.store.freeBytes < 0 ? "unknown"
                    : formatBytes(s.store.freeBytes) + (s.store.capacityBytes ? ` of ${formatBytes(s.store.capacityBytes)}` : "")
                        + (s.store.full ? ", full" : "")), s?.store?.low),
                detailRow("Evictions", c.evictedKeys ? c.evictedKeys.toLocaleString("en") : null),
                detailRow("Uptime", s?.uptimeMs ? formatDuration(s.uptimeMs) : null)));
    }));
}

// Returns the increase of a counter over the last `ms` milliseconds, summed over all nodes. A counter that a restart reset adds 0.
function getCounterIncrease(kind, field, ms) {
    const now = samples.at(-1), before = samples.findLast(s => s.at <= now.at - ms) ?? samples[0];
    const count = status => status?.operations?.find(o => o.kind === kind)?.[field] ?? 0;
    let sum = 0;
    for (const [address, status] of now.nodes)
        if (before.nodes.has(address)) sum += Math.max(0, count(status) - count(before.nodes.get(address)));
    return { sum, perSecond: now.at > before.at ? sum * 1000 / (now.at - before.at) : 0 };
}

function sparkline(rates) {
    const top = Math.max(1, ...rates);
    const points = rates.map((r, i) => formatPoint({ x: 119 - (rates.length - 1 - i) * 0.66, y: 26 - r / top * 23 }));
    return h("svg", { viewBox: "0 0 120 28", class: "spark", "aria-hidden": "true" },
        h("path", { d: "M0 26.5H120", class: "base" }), points.length > 1 && h("path", { d: "M" + points.join("L") }));
}

function showOperations() {
    const all = nodes.flatMap(n => n.status?.operations ?? []);
    const rows = [...new Set(all.map(o => o.kind))].map(kind => {
        const same = all.filter(o => o.kind === kind), rate = getCounterIncrease(kind, "done", 5000).perSecond;
        trends.set(kind, [...(trends.get(kind) ?? []), ...(samples.length > 2 ? [rate] : [])].slice(-180));
        const slowest = field => formatMicros(same.reduce((max, o) => o[field] > (max ?? -1) ? o[field] : max, null));
        const failureCell = field => {
            const more = getCounterIncrease(kind, field, 60000).sum;
            return h("td", { class: more ? "bad" : null }, formatNumber(same.reduce((sum, o) => sum + (o[field] ?? 0), 0)),
                more > 0 && h("span", { class: "small bad" }, `+${formatNumber(more)} in the last minute`));
        };
        return h("tr", null, h("th", { scope: "row" }, kind.replace(/(?<=[a-z])[A-Z]/g, c => " " + c.toLowerCase())),
            h("td", { class: "big" }, formatNumber(rate, rate < 10 ? 1 : 0)), h("td", null, slowest("p50Micros")),
            h("td", null, slowest("p99Micros")), failureCell("refused"), failureCell("unknown"),
            h("td", null, sparkline(trends.get(kind))));
    });
    update($("operations").tBodies[0], rows.length ? rows : h("tr", null, h("td", { colspan: 7 }, "No requests yet.")));
}

// Shortens a name in the middle if it exceeds its line, because keys often differ only at the end. Focus shows the whole name.
function buildName(name) {
    const characters = [...name], end = characters.splice(-12);
    return h("span", { class: "name", title: name, tabindex: characters.length > 0 && 0 },
        h("span", null, characters.join("")), end.join(""));
}

function showLoad() {
    const loads = nodes.map(n => n.status?.load).filter(Boolean);
    const showRows = (id, rows) => update($(id).tBodies[0], rows.length
        ? rows.map(([name, ...cells]) => h("tr", null, h("th", { scope: "row" }, name), cells.map(cell => h("td", null, cell))))
        : h("tr", null, h("td", { colspan: $(id).tHead.rows[0].cells.length }, "None.")));
    const sum = (entries, field) => entries.reduce((total, e) => total + e[field], 0);
    for (const list of ["users", "commands", "keys"])
        showRows(`load-${list}`, [...Map.groupBy(loads.flatMap(load => load[list]), e => e.name)]
            .map(([name, same]) => ({ name, rate: sum(same, "perSecond"), ms: sum(same, "msPerSecond") }))
            .sort((a, b) => b.rate - a.rate).slice(0, 15)
            .map(e => [buildName(e.name), formatNumber(e.rate, e.rate < 10 ? 1 : 0), formatMicros(1000 * e.ms / e.rate)]));
    showRows("slow-requests", loads.flatMap(load => load.slowRequests)
        .sort((a, b) => b.durationMicros + b.runMicros - a.durationMicros - a.runMicros).slice(0, 10)
        .map(r => [[buildName(`${r.command} ${r.key ?? ""}`), h("span", { class: "small" },
            [formatTime(r.atMs), r.user, r.client, r.clientName, r.script && `script ${r.script}`].filter(Boolean).join(" · "))],
            formatMicros(r.durationMicros), formatMicros(r.runMicros)]));
}

function showEvents(events) {
    update($("events"), events.length ? events.map(e => h("li", { class: e.isWarning ? "bad" : "good" },
        icon(e.isWarning ? "warn" : "good"),
        h("time", { datetime: new Date(e.atMs).toISOString() }, formatTime(e.atMs)),
        h("span", null, e.text, h("span", { class: "soft" }, ` Node: ${e.node}`))))
        : h("li", null, "No events yet."));
    const newest = events[0] ? `${events[0].atMs} ${events[0].text}` : "";
    if (lastEvent !== null && newest !== lastEvent) $("news").textContent = events[0]?.text ?? "";
    lastEvent = newest;
}

function showSummary({ severity, text }) {
    $("top").dataset.severity = severity;
    update($("summary"), severityIcon(severity), h("span", null, text));
    document.title = `${{ good: "✓", warn: "⚠", bad: "✕" }[severity]} ${text} – Firecloud`;
}

function describeLastBackup({ lastBackupMs, timeMs }) {
    if (lastBackupMs === undefined) return "";
    return lastBackupMs === 0 ? "Last backup: none."
        : `Last backup: ${formatTime(lastBackupMs)} (${formatDuration(Math.max(0, timeMs - lastBackupMs))} ago).`;
}

function showCluster(cluster) {
    applySnapshot(cluster);
    const routes = getAllRoutes();
    document.body.classList.remove("stale");
    showSummary(summarize(routes));
    update($("here"), localNode?.address ?? "");
    update($("notes"), buildNotes(routes));
    update($("last-backup"), describeLastBackup(cluster));
    for (const part of [showCells, showLinks, showDiagram, showNodes, showOperations, showLoad]) part(routes);
    showEvents(cluster.events ?? []);
    update($("addresses"), nodes.map(n => h("option", { value: n.address })));
}

function connect() {
    const source = new EventSource("api/v1/events");
    source.addEventListener("cluster", message => showCluster(JSON.parse(message.data)));
    source.addEventListener("error", () => {
        document.body.classList.add("stale");
        showSummary({ severity: "bad", text: "This node is not responding." });
        update($("notes"), h("li", { class: "bad" }, icon("warn"), h("span", null, "Reconnecting. ",
            lastUpdateMs && `The data below was last updated at ${formatTime(lastUpdateMs)}.`)));
        // The browser does not reconnect automatically after a response that is not an event stream.
        if (source.readyState === EventSource.CLOSED) setTimeout(connect, 3000);
    });
}
connect();
for (const kind of ["mouseover", "mouseleave"]) $("links").addEventListener(kind, e => {
    const cell = kind === "mouseover" && e.target.closest("td[data-route]");
    highlightedLink = cell && `${cell.dataset.from}-${cell.dataset.to}`;
    showDiagram(getAllRoutes());
});

// ---- Keys and members ----

async function callApi(method, path, body, headers) {
    const isRead = method === "GET";
    const reply = await fetch("api/v1/" + path, { method, body, headers: isRead ? {} : { "X-Firecloud": "1", ...headers } })
        .catch(() => null);
    if (!reply) return isRead ? { ok: false, error: "This node is not responding." }
        : { ok: false, outcome: "unknown", error: "This node is not responding. The operation may or may not have been applied." };
    const data = await reply.json().catch(() => ({}));
    return { ...data, ok: reply.ok, status: reply.status,
        error: reply.ok ? null : data.error ?? `The request failed with HTTP status ${reply.status}.` };
}
function showResult(id, severity, text) {
    $(id).className = "result " + severity;
    update($(id), text && [severityIcon(severity), h("span", null, text)]);
}
const showFailure = (id, reply) => showResult(id, reply.outcome === "unknown" ? "warn" : "bad", reply.error);

let loadedKey = null, found = [], foundPrefix = "", next = null, latestSearchId = 0;
const keyPath = key => "keys/" + encodeURIComponent(key), serverNow = () => Date.now() + clockOffsetMs;

async function searchKeys(more) {
    // A cursor is valid only for the prefix of its own search, even if the input has been edited since.
    const searchId = ++latestSearchId, prefix = more ? foundPrefix : $("prefix").value;
    const cursor = more && next !== null ? "&cursor=" + encodeURIComponent(next) : "";
    const reply = await callApi("GET", `keys?prefix=${encodeURIComponent(prefix)}&limit=100${cursor}`);
    if (searchId !== latestSearchId) return;
    if (reply.ok) [found, foundPrefix, next] = [[...(cursor ? found : []), ...reply.keys], prefix, reply.next];
    const count = next && !found.length ? "No matches so far. Select “Show more” to continue the search."
        : found.length ? pluralize(found.length, "key") + (next ? " so far" : "") : "No matching keys.";
    update($("key-count"), reply.error ?? count);
    $("key-more").hidden = next === null;
    showKeys();
}
const showKeys = () => update($("key-list"), found.map(key =>
    h("li", null, h("button", { type: "button", "aria-current": key === loadedKey?.key && "true" }, key))));

function showKeyDetails() {
    const isOpen = loadedKey && loadedKey.key === $("key-name").value;
    $("key-delete").disabled = !$("key-name").value;
    // Saving writes a string, so it would replace a collection with its JSON text.
    $("key-value").readOnly = $("key-save").disabled = Boolean(isOpen && loadedKey.typeName);
    $("key-next").hidden = !(isOpen && loadedKey.next);
    setDeletePending(false);
    update($("key-facts"), !isOpen ? "No key is loaded. Saving creates a new key." : `Version ${loadedKey.version}. `
        + (loadedKey.typeName ? `This key is a ${loadedKey.typeName}, which cannot be edited here. ` : "")
        + (loadedKey.count ? `Showing ${loadedKey.shown} of ${pluralize(loadedKey.count, "element")}. ` : "")
        + (loadedKey.expiresAtMs ? `Expires at ${formatTime(loadedKey.expiresAtMs - clockOffsetMs)}.` : "Never expires."));
}
function fillKeyEditor(entry, name, text, isBytes, expires) {
    loadedKey = entry;
    [$("key-name").value, $("key-value").value, $("key-bytes").checked, $("key-expires").value] = [name, text, isBytes, expires];
    showKeyDetails();
    showKeys();
}

async function loadKey(key, cursor) {
    const reply = await callApi("GET", keyPath(key) + "?limit=100" + (cursor ? "&cursor=" + cursor : ""));
    if (reply.status === 404) fillKeyEditor(null, key, $("key-value").value, $("key-bytes").checked, $("key-expires").value);
    if (!reply.ok) return showFailure("key-result", reply);
    const ttlSeconds = reply.expiresAtMs ? Math.max(1, Math.round((reply.expiresAtMs - serverNow()) / 1000)) : "";
    if (reply.type !== "string") {
        const [typeName, property] = {
            hash: ["hash", "fields"], set: ["set", "members"], zset: ["sorted set", "scores"], list: ["list", "elements"],
            stream: ["stream", "entries"],
        }[reply.type];
        const content = reply[property] ?? reply[property + "Base64"], { version, expiresAtMs, count } = reply;
        fillKeyEditor({ key, version, expiresAtMs, typeName, count, shown: Object.keys(content).length, next: reply.next },
            key, JSON.stringify(content, null, 2), !reply[property], ttlSeconds);
        return showResult("key-result", "good", "");
    }
    fillKeyEditor({ key, version: reply.version, expiresAtMs: reply.expiresAtMs, ttlSeconds: String(ttlSeconds) },
        key, reply.text ?? "", false, ttlSeconds);
    // Show the value as Base64 if it is binary or if the text area normalized its line endings, so that saving does not alter it.
    if (reply.text === null || $("key-value").value !== reply.text)
        [$("key-value").value, $("key-bytes").checked] = [reply.base64, true];
    showResult("key-result", "good", "");
}

async function saveKey() {
    const key = $("key-name").value, seconds = $("key-expires").value;
    let value = new TextEncoder().encode($("key-value").value);
    if (!key) return showResult("key-result", "bad", "Enter a key.");
    if (loadedKey?.key === key && loadedKey.typeName) return;
    if (!$("key-expires").checkValidity()) return showResult("key-result", "bad", "The time to live must be a positive number of seconds.");
    try {
        if ($("key-bytes").checked) value = Uint8Array.from(atob($("key-value").value), c => c.charCodeAt(0));
    } catch {
        return showResult("key-result", "bad", "The value is not valid Base64.");
    }
    if (loadedKey?.key !== key) {
        const existing = await callApi("GET", keyPath(key));
        if (!existing.ok && existing.status !== 404) return showFailure("key-result", existing);
        loadedKey = existing.ok ? { key, version: existing.version, expiresAtMs: existing.expiresAtMs } : null;
        showKeyDetails();
        if (existing.ok) return showResult("key-result", "warn", "This key already exists. Select “Save” again to overwrite its value.");
    }
    // If the time to live was not edited, send "keep", so that a sliding expiration is preserved.
    const keepsExpiration = Boolean(seconds) && seconds === loadedKey?.ttlSeconds;
    const at = !seconds ? null : keepsExpiration ? loadedKey.expiresAtMs : serverNow() + seconds * 1000;
    const expires = at === null ? "" : `?expiresMs=${keepsExpiration ? "keep" : Math.max(1, Math.round(at - serverNow()))}`;
    const precondition = loadedKey ? { "If-Match": `"${loadedKey.version}"` } : { "If-None-Match": "*" };
    const reply = await callApi("PUT", keyPath(key) + expires, value, precondition);
    if (!reply.ok) return showFailure("key-result", reply);
    loadedKey = { key, version: reply.version, expiresAtMs: at, ttlSeconds: seconds };
    showKeyDetails();
    showResult("key-result", "good", "Saved.");
    searchKeys();
}

let isDeletePending = false;
function setDeletePending(isPending) {
    isDeletePending = isPending;
    $("key-delete").textContent = isPending ? "Confirm delete" : "Delete";
}
async function deleteKey(click) {
    const key = $("key-name").value;
    if (click.detail > 1) return;
    setDeletePending(!isDeletePending);
    if (isDeletePending) return showResult("key-result", "warn", `Select “Confirm delete” to permanently delete “${key}”.`);
    const reply = await callApi("DELETE", keyPath(key));
    if (!reply.ok) return showFailure("key-result", reply);
    fillKeyEditor(null, "", "", false, "");
    showResult("key-result", "good", `Deleted “${key}”.`);
    searchKeys();
}

$("keys-form").addEventListener("submit", e => {
    e.preventDefault();
    if (document.activeElement === $("key-name")) loadKey($("key-name").value);
    else if (document.activeElement === $("key-expires")) saveKey();
    else searchKeys();
});
$("key-list").addEventListener("click", e => e.target.closest("button") && loadKey(e.target.closest("button").textContent));
$("key-name").addEventListener("input", showKeyDetails);
$("key-more").addEventListener("click", () => searchKeys(true));
$("key-next").addEventListener("click", () => loadKey(loadedKey.key, loadedKey.next));
$("key-open").addEventListener("click", () => loadKey($("key-name").value));
$("key-new").addEventListener("click", () => {
    fillKeyEditor(null, "", "", false, "");
    showResult("key-result", "good", "");
    $("key-name").focus();
});
$("key-save").addEventListener("click", saveKey);
$("key-delete").addEventListener("click", deleteKey);
$("key-delete").addEventListener("blur", () => setDeletePending(false));
showKeyDetails();

const memberCommands = {
    replace: { old: "Member to replace", new: "Address of the new member", help: "Start the new node with an empty data directory." },
    address: { old: "Current address", new: "New address", help: "Start the node at the new address with its existing data directory." },
    add: { new: "Address of the new member", votes: true, help: "Start the new node with an empty data directory." },
    remove: { old: "Member to remove", help: "The removed node shuts down automatically." },
    "move-master": { old: "New master", help: "The current master and the new master swap their votes." },
    abort: { help: "Completed steps are not rolled back." },
};
let previewedCommand = null;
function readMemberCommand() {
    const action = $("member-action").value, fields = memberCommands[action];
    return { action, old: fields.old ? $("member-old").value.trim() : "", new: fields.new ? $("member-new").value.trim() : "",
        votes: fields.votes ? Number($("member-votes").value) : 1, forced: $("member-forced").checked };
}
function showMemberForm() {
    const fields = memberCommands[$("member-action").value];
    for (const name of ["old", "new", "votes"]) {
        const input = $("member-" + name);
        input.parentElement.hidden = !fields[name];
        input.required = Boolean(fields[name]);
        if (name !== "votes") input.previousElementSibling.textContent = fields[name] ?? name;
    }
    $("member-help").textContent = fields.help;
    $("member-do").disabled = previewedCommand === null || previewedCommand !== JSON.stringify(readMemberCommand());
}
async function submitMemberCommand(dryRun) {
    const command = readMemberCommand();
    previewedCommand = null;
    showMemberForm();
    const reply = await callApi("POST", "members", JSON.stringify({ ...command, dryRun }), { "Content-Type": "application/json" });
    if (!reply.ok) return showFailure("member-result", reply);
    if (dryRun) previewedCommand = JSON.stringify(command);
    showResult("member-result", "good", reply.message);
    showMemberForm();
}
$("member-form").addEventListener("input", showMemberForm);
$("member-form").addEventListener("submit", e => { e.preventDefault(); submitMemberCommand(true); });
$("member-do").addEventListener("click", () => submitMemberCommand(false));
showMemberForm();
