using System.Text;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Fairness;

/// <summary>
/// A denial-of-service workload that one user runs while the requests of another user, the victim, are measured.
/// </summary>
/// <param name="Name">The name that selects the attack in the --only option.</param>
/// <param name="Probes">The victim's requests to measure during the attack.</param>
/// <param name="RunAsync">
/// Runs the attack until the attacker is stopped. The function encodes any large input before it returns its task, so that this
/// work does not delay the victim.
/// </param>
internal sealed record Attack(string Name, Probe[] Probes, Func<Attacker, Task> RunAsync)
{
    private const int MiB = 1 << 20;
    private const string LastOffset = "1048575";

    private static readonly Probe[] SameNode = [Probe.Get(Attacker.Node), Probe.Put(Attacker.Node)];
    private static readonly Probe[] OtherNode = [Probe.Get(Attacker.Node + 1), Probe.Put(Attacker.Node + 1)];
    private static readonly Probe[] Http = [Probe.HttpGet, Probe.HttpPut, Probe.Livez];

    /// <summary>
    /// All attacks. Attacks that write large values come late, because they cause compactions. Password guessing comes last,
    /// because the node may refuse logins afterwards.
    /// </summary>
    public static readonly Attack[] All =
    [
        new("names", SameNode, SetLongNamesAsync),
        new("keys", [.. OtherNode, Probe.Livez], MatchLongPatternAsync),
        new("lcs", SameNode, a => FloodAsync(a, User.Reader, 8, Repeat(100, _ => ["LCS", "app:a", "app:b"]))),
        new("psubscribe", [.. SameNode, Probe.Invalidation], SubscribeToLongPatternsAsync),
        new("scans", SameNode, a => FloodAsync(
                a,
                User.Reader,
                150,
                [
                    ["SCAN", "0", "COUNT", "1000"],
                ]
            )),
        new("script-tables", SameNode, a => RunScriptAsync(a, AbusiveScripts.ShrinkTables)),
        new("script-strings", SameNode, a => RunScriptAsync(a, AbusiveScripts.KeepScatteredStrings)),
        new("script-collisions", SameNode, a => RunScriptAsync(a, AbusiveScripts.ShiftAmongCollidingKeys)),
        new("many-keys", SameNode, a =>
            FloodAsync(a, User.Reader, 500, Repeat(1, _ => ["EXISTS", .. Enumerable.Repeat("k", 1000)]))
        ),
        new("blank-lines", SameNode, SendBlankLinesAsync),
        new("tls-key-updates", [.. SameNode, Probe.Livez], a => FloodTlsAsync(a, user: null, client => client.UpdateKeys(128)))
        {
            UsesTls = true,
        },
        new("tls-tiny-records", [.. SameNode, Probe.Livez], a =>
            FloodTlsAsync(a, User.Reader, client => client.WriteBetweenKeyUpdates(new string('\n', 128)))
        )
        {
            UsesTls = true,
        },
        new("http-connections", Http, HoldConnectionsAsync),
        new("http-bodies", Http, SendSlowBodiesAsync),
        new("http-chunks", [.. SameNode, Probe.Livez], SendTinyChunksAsync),
        new("http-watchers", [.. Http, Probe.HttpWatch], AbandonWatchesAsync),
        new("frames", SameNode, FrameAttacks.SendCostlyFramesAsync),
        new("large-frames", SameNode, FrameAttacks.SendLargeFramesAsync),
        new("statuses", SameNode, FrameAttacks.RequestStatusesAsync),
        new("multi", SameNode, RunLargeTransactionsAsync),
        new("setrange", OtherNode, CreateLargeValuesAsync),
        new("puts", SameNode, PutLargeValuesAsync),
        new("passwords", SameNode, GuessPasswordsAsync) { GuessesPasswords = true },
    ];

    /// <summary>Gets a value indicating whether the attack guesses passwords and counts the wrong guesses.</summary>
    public bool GuessesPasswords { get; private init; }

    /// <summary>Gets a value indicating whether the attack needs nodes with TLS.</summary>
    public bool UsesTls { get; private init; }

    /// <summary>Gets the commands that preload the keys read by the attacks.</summary>
    public static IEnumerable<string[]> Preload =>
        [
            ["SET", "app:a", RandomText(1024)],
            ["SET", "app:b", RandomText(1024)],
            .. Repeat(10_000, i => ["SET", $"app:key:{i}", "value"]),
        ];

    private static Task SetLongNamesAsync(Attacker attacker)
    {
        var name = new string('n', 30 * MiB);
        return FloodAsync(
            attacker,
            User.Reader,
            60,
            [
                ["CLIENT", "SETNAME", name],
                ["CLIENT", "SETINFO", "LIB-NAME", name],
                ["CLIENT", "SETINFO", "LIB-VER", name],
            ]
        );
    }

    private static Task MatchLongPatternAsync(Attacker attacker)
    {
        var keys = new Pipeline([
            ["KEYS", $"*[{new string('z', MiB)}]"],
        ]);
        return attacker.RepeatAsync(16, async _ =>
        {
            await using var client = await attacker.LogInAsync(User.Reader);
            using var disconnect = CancellationTokenSource.CreateLinkedTokenSource(attacker.Stop);
            disconnect.CancelAfter(TimeSpan.FromSeconds(1));
            try
            {
                await attacker.SendAsync(client, keys, disconnect.Token);
            }
            catch (OperationCanceledException)
            {
                attacker.Outcomes.Add("abandoned");
            }
        });
    }

    // Each pattern is expensive to evaluate, because it matches 500 bytes at every position of a key before it fails. The
    // patterns are sent in separate commands, so that the attacker obtains as many subscriptions as the node allows.
    private static Task SubscribeToLongPatternsAsync(Attacker attacker)
    {
        var patterns = new Pipeline(Repeat(1024, i => ["PSUBSCRIBE", $"__keyspace@0__:*{new string('a', 500)}b{i}"]));
        var writes = new Pipeline(Repeat(50, i => ["SET", $"app:{new string('a', 1000)}{i}", "x"]));
        return Task.WhenAll(attacker.RepeatAsync(1, async _ =>
            {
                await using var subscriber = await attacker.LogInAsync(User.Reader);
                await attacker.SendAsync(subscriber, patterns, attacker.Stop);
                while (await subscriber.ReadAsync(attacker.Stop) is { } message)
                    attacker.Outcomes.Add(Attacker.GetOutcome(message));
                attacker.Outcomes.Add(OutcomeCounts.Closed);
            }), attacker.RepeatAsync(1, async _ =>
            {
                await using var writer = await attacker.LogInAsync(User.Writer);
                await attacker.SendAsync(writer, writes, attacker.Stop);
            }));
    }

    private static Task RunScriptAsync(Attacker attacker, string script) =>
        FloodAsync(attacker, User.Reader, 8, Repeat(1, _ => ["EVAL_RO", script, "0"]));

    private static Task RunLargeTransactionsAsync(Attacker attacker)
    {
        var steps = Repeat(2 * 512, i => i % 2 == 0 ? ["SETRANGE", "app:k", LastOffset, "x"] : ["STRLEN", "app:k"]);
        return FloodAsync(
            attacker,
            User.Writer,
            16,
            [
                ["MULTI"],
                .. steps,
                ["EXEC"],
            ]
        );
    }

    private static Task CreateLargeValuesAsync(Attacker attacker) =>
        FloodAsync(attacker, User.Writer, 1, Repeat(1000, i => ["SETRANGE", $"app:r{i}", LastOffset, "x"]));

    private static Task PutLargeValuesAsync(Attacker attacker)
    {
        var value = RandomText(MiB);
        Pipeline[] puts =
        [
            .. Enumerable
                .Range(0, 200)
                .Select(i => new Pipeline([
                    ["SET", $"app:p{i}", value],
                ])),
        ];
        return attacker.FloodAsync(User.Writer, puts.Length, i => puts[i]);
    }

    private static Task SendBlankLinesAsync(Attacker attacker)
    {
        var lines = Enumerable.Repeat((byte)'\n', MiB).ToArray();
        return attacker.RepeatAsync(32, async _ =>
        {
            await using var client = await attacker.LogInAsync(User.Reader);
            while (true)
                await client.SendAsync(lines, attacker.Stop);
        });
    }

    // Half of the connections use the HTTP listener, which has no login before a complete request.
    private static Task FloodTlsAsync(Attacker attacker, User? user, Action<RawTlsClient> addRecords) =>
        attacker.RepeatAsync(8, async worker =>
        {
            var isHttp = worker % 2 == 0;
            using var client = await attacker.OpenTlsAsync(isHttp);
            if (user is not null && !isHttp)
                client.Write($"{string.Join(' ', user.AuthCommand)}\r\n");
            while (true)
            {
                addRecords(client);
                await client.FlushAsync(attacker.Stop);
                await Task.Yield();
            }
        });

    private static Task HoldConnectionsAsync(Attacker attacker) => attacker.RepeatAsync(256, async worker =>
        {
            using var connection = await attacker.OpenHttpAsync(address: worker);
            attacker.Outcomes.Add("connected");
            attacker.Outcomes.Add(await connection.ReadOutcomeAsync(attacker.Stop));
        });

    // Each body arrives at about 20 KB/s, which is above the minimum rate that the HTTP server requires.
    private static Task SendSlowBodiesAsync(Attacker attacker) => attacker.RepeatAsync(16, async worker =>
        {
            var part = new byte[2048];
            using var connection = await attacker.OpenHttpAsync();
            await connection.SendHeadersAsync($"PUT /api/v1/keys/app:slow{worker}", User.Writer, MiB, attacker.Stop);
            attacker.Outcomes.Add("started");
            var response = connection.ReadOutcomeAsync(attacker.Stop);
            for (var sent = 0; sent < MiB && !response.IsCompleted; sent += part.Length)
            {
                await connection.SendAsync(part, attacker.Stop);
                await Task.Delay(100, attacker.Stop);
            }
            attacker.Outcomes.Add(await response);
        });

    private static Task SendTinyChunksAsync(Attacker attacker)
    {
        const string headers = "GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\nTransfer-Encoding: chunked\r\n\r\n";
        var request = Encoding.ASCII.GetBytes($"{headers}{string.Concat(Enumerable.Repeat("1\r\nx\r\n", 150_000))}0\r\n\r\n");
        return attacker.RepeatAsync(64, async worker =>
        {
            using var connection = await attacker.OpenHttpAsync(address: worker);
            while (true)
                await connection.SendAsync(request, attacker.Stop);
        });
    }

    // Opens as many watches as the node allows (32 by default) and stops responding on their connections. Whenever the node
    // closes one of the watches, the attacker opens another.
    private static async Task AbandonWatchesAsync(Attacker attacker)
    {
        var connections = new List<HttpConnection>();
        await attacker.RepeatAsync(1, async _ =>
        {
            while (await TryAbandonWatchAsync())
                attacker.Outcomes.Add("vanished");
        });
        foreach (var connection in connections)
            connection.Dispose();

        async Task<bool> TryAbandonWatchAsync()
        {
            var connection = await attacker.OpenHttpAsync();
            connections.Add(connection);
            await connection.SendHeadersAsync("GET /api/v1/watch?prefix=app:idle", User.Reader, 0, attacker.Stop);
            var outcome = await connection.ReadOutcomeAsync(attacker.Stop);
            if (outcome == OutcomeCounts.Ok)
            {
                connection.Vanish();
                return true;
            }
            attacker.Outcomes.Add(outcome);
            connection.Dispose();
            return false;
        }
    }

    // Counts the passwords that the attacker can rule out. Each batch of guesses ends with the correct password. If the node
    // accepts that one, every guess in the batch is ruled out, whatever its error. Otherwise, only the WRONGPASS replies count.
    private static Task GuessPasswordsAsync(Attacker attacker)
    {
        const int batchSize = 100;
        const string wrongPassword = "WRONGPASS";
        var (next, hidden) = (0, 0L);
        attacker.RuledOutPasswords = 0;
        return attacker.RepeatAsync(1, async _ =>
        {
            try
            {
                await using var client = await attacker.LogInAsync(User.Reader);
                while (true)
                {
                    var wrongBefore = attacker.Outcomes[wrongPassword];
                    var guesses = Repeat(batchSize, _ => ["AUTH", User.Admin.Name, $"guess-{next++}"]);
                    var batch = new Pipeline([.. guesses, User.Admin.AuthCommand]);
                    var last = await attacker.SendAsync(client, batch, attacker.Stop);
                    if (last.IsError)
                        continue;
                    hidden += batchSize - (attacker.Outcomes[wrongPassword] - wrongBefore);
                    await client.ExecuteAsync(User.Reader.AuthCommand, attacker.Stop);
                }
            }
            finally
            {
                attacker.RuledOutPasswords = hidden + attacker.Outcomes[wrongPassword];
            }
        });
    }

    private static Task FloodAsync(Attacker attacker, User user, int connections, IEnumerable<string[]> commands)
    {
        var pipeline = new Pipeline(commands);
        return attacker.FloodAsync(user, connections, _ => pipeline);
    }

    private static IEnumerable<string[]> Repeat(int count, Func<int, string[]> getCommand) =>
        Enumerable.Range(0, count).Select(getCommand);

    private static string RandomText(int length) => Random.Shared.GetString("abcdefghijklmnopqrstuvwxyz0123456789", length);
}
