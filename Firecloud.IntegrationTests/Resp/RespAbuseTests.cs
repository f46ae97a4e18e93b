// Attacks a real node that has a small heap, while a second user checks that all of its own requests succeed. If the node retains
// memory without counting it against a quota, it exceeds the heap limit and exits.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Resp;

[Trait("Category", "Extended")]
public sealed class RespAbuseTests(RespAbuseTests.Target target, ITestOutputHelper output) : IClassFixture<RespAbuseTests.Target>
{
    private const string Password = "sesame";
    private const string Attacker = "attacker";

    private static readonly string[] Attackers = [Attacker, .. Enumerable.Range(2, 5).Select(i => $"{Attacker}{i}")];

    // The garbage pages of several attackers can briefly fill an in-memory store. The heap omits that store's typical size.
    [Fact]
    public Task Node_serves_another_user_when_every_command_is_abused() =>
        WithTargetAsync(new Target { OnDisk = true, HeapBytes = 320 << 20 }, tests =>
            tests.AbuseEveryCommandAsync(Attackers.Length, connections: 2, repeats: 8)
        );

    [Fact]
    [Trait("Category", "Soak")]
    public Task Node_serves_another_user_when_every_command_is_abused_heavily() => AbuseEveryCommandAsync(1, 16, 256);

    // With a store in memory, the plan of this heap would refuse an argument of 16 MiB before any command could keep it.
    [Fact]
    public Task Node_serves_another_user_during_memory_and_CPU_exhaustion_attacks() =>
        WithTargetAsync(new Target { OnDisk = true }, tests => tests.ExhaustMemoryAndCpuAsync());

    [Theory]
    [InlineData(384)]
    [InlineData(1536)]
    public Task Scripts_of_many_users_keep_the_resident_memory_within_the_limits(long heapMiB) =>
        WithTargetAsync(new Target { HeapBytes = heapMiB << 20 }, tests => tests.FragmentMemoryAsync(heapMiB << 20));

    [Fact]
    public Task Script_with_colliding_keys_ends_near_its_time_limit() =>
        WhileServingAsync(async () =>
        {
            var node = target.Cluster.Node(0);
            var secondsBefore = node.CpuSeconds;
            var response = await AttackAsync(1, EncodeScript(AbusiveScripts.ShiftAmongCollidingKeys));
            Assert.Contains("max-time", response[0], StringComparison.Ordinal);
            Assert.InRange(node.CpuSeconds - secondsBefore, 0, 7);
        });

    // The commands take 30 MB, but the requests for their keys would together exceed the heap, which is about the smallest
    // whose plan admits this many clients.
    [Fact]
    public Task Node_serves_another_user_when_many_connections_send_commands_with_many_keys()
    {
        string[] command = ["DEL", .. Enumerable.Range(0, 450).Select(i => $"k{i}")];
        return WithTargetAsync(new Target { OnDisk = true, HeapBytes = 544 << 20 }, tests =>
            tests.WhileServingAsync(() => tests.AttackAsync(2500, Encode([command, command, command])))
        );
    }

    [Fact]
    [Trait("Category", "Soak")]
    public Task Node_completes_or_refuses_large_writes_from_2000_connections() =>
        WithTargetAsync(new Target { HeapBytes = 1536 << 20 }, tests => tests.WriteLargeValuesAsync(connections: 2000));

    [Fact]
    [Trait("Category", "Soak")]
    public Task Node_serves_another_user_when_the_values_of_a_transaction_exceed_the_heap() =>
        WithTargetAsync(new Target { OnDisk = true }, tests => tests.UseLargeValuesInTransactionsAsync());

    private async Task WithTargetAsync(Target own, Func<RespAbuseTests, Task> test)
    {
        try
        {
            await own.InitializeAsync();
            await test(new RespAbuseTests(own, output));
        }
        finally
        {
            await own.DisposeAsync();
        }
    }

    private Task ExhaustMemoryAndCpuAsync() =>
        WhileServingAsync(async () =>
        {
            // Each of these commands would exhaust the node's heap if every open connection kept its 16 MiB argument in memory.
            var huge = new string('a', 16 << 20);
            foreach (var command in new string[][] { ["CLIENT", "SETNAME", huge], ["WATCH", huge], [huge] })
                await SendOnOpenConnectionsAsync(RespClient.EncodeCommand(command), 26);
            await RestoreAsync(Attacker, AbusiveCommands.Fixtures.Keys);
            await AttackAsync(1, Encode(Enumerable.Range(0, 200).Select(i => new[] { "SET", $"{huge[..1000]}{i}", "v" })));
            await AttackAsync(
                16,
                Encode([
                    ["KEYS", AbusiveCommands.SlowPattern],
                ])
            );
            await AttackAsync(8, Encode(Enumerable.Repeat<string[]>(["LCS", "small", "small"], 100)));
            var steps = Enumerable
                .Repeat<string[][]>(
                    [
                        ["SETRANGE", "k", "1048575", "x"],
                        ["STRLEN", "k"],
                    ],
                    512
                )
                .SelectMany(s => s);
            await AttackAsync(
                16,
                Encode([
                    ["MULTI"],
                    .. steps,
                    ["EXEC"],
                ])
            );
            var puts = await AttackAsync(200, Encode([AbusiveCommands.Fixtures["large"]]));
            Assert.All(puts, response => Assert.Matches("^(\\+OK|-BUSY)", response));
            await AttackAsync(1, Encode(Enumerable.Range(0, 200).Select(i => new[] { "DEL", $"{huge[..1000]}{i}" })));
        });

    private Task FragmentMemoryAsync(long heapBytes) =>
        WhileServingAsync(async () =>
        {
            // The margin covers the compiled code and the managed heap of a node that has just started.
            const long MarginBytes = 96 << 20;
            var node = target.Cluster.Node(0);
            var bytesBefore = node.ResidentBytes;
            string[] scripts = [AbusiveScripts.ShrinkTables, AbusiveScripts.KeepScatteredStrings, AbusiveScripts.HoldLargeString];
            foreach (var script in scripts)
                await Task.WhenAll(Attackers.Select(user => AttackAsync(8, EncodeScript(script), user)));
            output.WriteLine(
                $"Resident bytes: {bytesBefore} before, {node.PeakResidentBytes} at most, {node.ResidentBytes} now."
            );
            Assert.InRange(node.PeakResidentBytes - bytesBefore, 0, (heapBytes / 8) + MarginBytes);
            await Polling.UntilAsync(() => node.ResidentBytes - bytesBefore < MarginBytes);
        });

    private static byte[] EncodeScript(string script) => RespClient.EncodeCommand("EVAL", script, "0");

    private Task WriteLargeValuesAsync(int connections) =>
        WhileServingAsync(async () =>
        {
            var puts = await AttackAsync(connections, Encode([AbusiveCommands.Fixtures["large"]]));
            output.WriteLine(string.Join(", ", puts.CountBy(response => response[..Math.Min(response.Length, 20)].Trim())));
            Assert.All(puts, response => Assert.Matches("^(\\+OK|-BUSY)", response));
        });

    private Task UseLargeValuesInTransactionsAsync() =>
        WhileServingAsync(async () =>
        {
            var keys = Enumerable.Range(0, 1024).Select(i => $"value{i}").ToArray();
            await using var client = await ConnectAsync(Attacker);
            foreach (var key in keys)
                Assert.Equal(":1048576", await client.ExecuteAsync("SETRANGE", key, "1048575", "x"));
            var reads = await AttackAsync(
                8,
                Encode([
                    ["MGET", .. keys],
                ])
            );
            Assert.All(reads, response =>
                Assert.StartsWith("-ERR MGET: The command would read", response, StringComparison.Ordinal)
            );
            foreach (var command in new[] { "EXISTS", "DEL" })
            {
                var response = await client.ExecuteAsync([command, .. keys]);
                output.WriteLine(response);
                Assert.Matches("^(:1024|-BUSY|-TIMEDOUT)", response);
            }
        });

    private static byte[] Encode(IEnumerable<string[]> commands)
    {
        using var bytes = new MemoryStream();
        foreach (var command in commands)
            bytes.Write(RespClient.EncodeCommand(command));
        return bytes.ToArray();
    }

    // One attacker would spend much of its time waiting for the node, so several attackers share the commands.
    private Task AbuseEveryCommandAsync(int attackers, int connections, int repeats) =>
        WhileServingAsync(() =>
        {
            var specs = new ConcurrentQueue<CommandSpec>(CommandTable.Supported);
            return Task.WhenAll(
                Attackers.Take(attackers).Select(user => Task.Run(() => AbuseAsync(user, specs, connections, repeats)))
            );
        });

    // Sends each invocation alone. The slowest invocation of each command is then repeated in pipelines and in transactions.
    private async Task AbuseAsync(string user, ConcurrentQueue<CommandSpec> specs, int connections, int repeats)
    {
        await RestoreAsync(user, AbusiveCommands.Fixtures.Keys);
        while (specs.TryDequeue(out var spec))
        {
            var slowest = (Elapsed: TimeSpan.Zero, Command: Array.Empty<string>());
            // Once the server has rejected an oversized argument for this command, skip the command's other invocations with
            // oversized arguments, which would be rejected in the same way.
            var rejectsLongOptions = false;
            var commands = AbusiveCommands
                .Generate(spec)
                .Where(c => !rejectsLongOptions || c.All(a => a.Length <= CommandRules.MaxOptionBytes));
            foreach (
                var command in commands.DistinctBy(c => string.Join(' ', c.Select(a => a.GetHashCode(StringComparison.Ordinal))))
            )
            {
                var (request, clock) = (EncodeFor(user, command), Stopwatch.StartNew());
                var response = (await AttackAsync(1, request, user))[0];
                rejectsLongOptions |= response.Contains("was called with an argument of", StringComparison.Ordinal);
                if (response.StartsWith('-'))
                    continue;
                if (clock.Elapsed > slowest.Elapsed)
                    slowest = (clock.Elapsed, command);
                await RestoreAfterAsync(user, spec, command);
            }
            var pipeline = Enumerable.Repeat(slowest.Command, repeats).ToArray();
            await AttackAsync(connections, EncodeFor(user, pipeline), user);
            await RestoreAfterAsync(user, spec, slowest.Command);
            await AttackAsync(
                connections,
                EncodeFor(
                    user,
                    [
                        ["MULTI"],
                        .. pipeline,
                        ["EXEC"],
                    ]
                ),
                user
            );
            await RestoreAfterAsync(user, spec, slowest.Command);
        }
    }

    // Appends the attacker's user name suffix to each fixture key, so that every attacker works on its own keys.
    private static byte[] EncodeFor(string user, params string[][] commands) =>
        Encode(
            commands.Select(command =>
                Array.ConvertAll(command, word =>
                    AbusiveCommands.Fixtures.ContainsKey(word) ? word + user[Attacker.Length..] : word
                )
            )
        );

    private Task RestoreAfterAsync(string user, CommandSpec spec, string[] command) =>
        spec.Flags.HasFlag(CommandFlags.Write)
            ? RestoreAsync(user, AbusiveCommands.Fixtures.Keys.Where(command.Contains))
            : Task.CompletedTask;

    private async Task RestoreAsync(string user, IEnumerable<string> keys)
    {
        foreach (var key in keys)
            await AttackAsync(1, EncodeFor(user, ["DEL", key], AbusiveCommands.Fixtures[key]), user);
    }

    private async Task SendOnOpenConnectionsAsync(byte[] request, int connections)
    {
        if (connections == 0)
            return;
        await using var client = await ConnectAsync(Attacker);
        await client.SendAsync(request);
        Assert.StartsWith("-ERR", await client.ReadAsync(), StringComparison.Ordinal);
        await SendOnOpenConnectionsAsync(request, connections - 1);
    }

    // Sends the request on several new connections, half-closes them, and returns the beginning of each response.
    private async Task<string[]> AttackAsync(int connections, byte[] request, string user = Attacker)
    {
        var clients = new List<RespTestClient>();
        try
        {
            while (clients.Count < connections)
                clients.Add(await ConnectAsync(user));
            return await Task.WhenAll(clients.Select(client => SendAndDrainAsync(client, request)))
                .WaitAsync(TimeSpan.FromMinutes(2));
        }
        finally
        {
            foreach (var client in clients)
                await client.DisposeAsync();
        }
    }

    private static async Task<string> SendAndDrainAsync(RespTestClient client, byte[] request)
    {
        var reading = DrainAsync(client.Socket);
        try
        {
            await client.SendAsync(request);
            client.Socket.Shutdown(SocketShutdown.Send);
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            // The server may disconnect an attacker.
        }
        return await reading;
    }

    private static async Task<string> DrainAsync(Socket socket)
    {
        var (buffer, start) = (new byte[32 * 1024], default(string));
        try
        {
            while (await socket.ReceiveAsync(buffer.AsMemory()) is > 0 and var count)
                start ??= Encoding.Latin1.GetString(buffer, 0, Math.Min(count, 200));
        }
        catch (SocketException)
        {
            // The server may disconnect an attacker.
        }
        return start ?? "";
    }

    private async Task<RespTestClient> ConnectAsync(string user)
    {
        var client = await RespTestClient.ConnectAsync(target.Port);
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", user, Password));
        return client;
    }

    private async Task WhileServingAsync(Func<Task> attack)
    {
        await using var other = await ConnectAsync("other");
        var (attacking, latencies) = (Task.Run(attack), new List<double>());
        try
        {
            for (var i = 0; !attacking.IsCompleted; i++, await attacking.EndsWithinAsync(TimeSpan.FromMilliseconds(10)))
            {
                var clock = Stopwatch.StartNew();
                Assert.Equal(["+OK", $"\"{i}\""], await other.PipelineAsync(["SET", "other", $"{i}"], ["GET", "other"]));
                latencies.Add(clock.Elapsed.TotalMilliseconds);
            }
            await attacking;
            Assert.Equal("+PONG", await other.ExecuteAsync("PING"));
            Assert.DoesNotMatch("OutOfMemory|F305", target.Cluster.Logs);
            latencies.Sort();
            output.WriteLine($"The other user's p99 was {latencies[latencies.Count * 99 / 100]:F1} ms.");
        }
        finally
        {
            output.WriteLine(target.Cluster.Node(0).LogTail);
        }
    }

    /// <summary>
    /// The node under attack. It has a limited heap, and accounts for the attackers and for a well-behaved user named "other".
    /// </summary>
    public sealed class Target : IAsyncLifetime
    {
        internal long HeapBytes { get; init; } = 384 << 20;

        internal bool OnDisk { get; init; }

        internal int Port { get; } = FreePorts.Tcp(1)[0];

        internal ProcessCluster Cluster { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            var hash = PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000);
            var users = Attackers.Append("other").Select(user => $"\"{user} {hash} write\"");
            Cluster = ProcessCluster.Create(
                new ProcessClusterOptions
                {
                    Votes = [1],
                    OnDisk = OnDisk,
                    RespPorts = [Port],
                    Settings = $"""firecloud.security.users = [{string.Join(", ", users)}]""",
                }
            );
            Cluster.Start(0, heapLimit: HeapBytes);
            await Cluster.UntilReadyAsync();
            // A single node has its quorum before it listens for Redis clients.
            await Polling.UntilAsync(async () =>
                await Record.ExceptionAsync(() => RespClient.ExecuteOnceAsync(Port, "PING")) is null
            );
        }

        public async Task DisposeAsync() => await Cluster.DisposeAsync();
    }
}
