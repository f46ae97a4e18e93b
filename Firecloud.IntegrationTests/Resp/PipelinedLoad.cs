// Redis clients send pipelined commands while a test injects node failures. Every command and response is recorded, and the
// history is checked for linearizability at the end.
//
// If the connection is lost before a response arrives, the command stays pending in the history, because it may have been applied
// or may still be applied later.
using System.Globalization;
using System.Net.Sockets;
using System.Text;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using RecordVersion = Firecloud.Protocol.Model.RecordVersion;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Runs Redis clients that send pipelined commands, and records all commands in one history.</summary>
/// <param name="port">Returns a node's port, or 0 if the node is down.</param>
/// <param name="nodes">The number of nodes.</param>
/// <param name="seed">The seed that selects commands and keys.</param>
/// <param name="isThrottled">
/// True to slow down the clients. They still run at full speed while the test waits in <see cref="WaitForBatchesAsync"/>.
/// </param>
internal sealed class PipelinedLoad(Func<int, int> port, int nodes, int seed, bool isThrottled = false)
{
    private const int Clients = 64;
    private const int CommandsPerBatch = 8;
    private const int Keys = 300;
    private const int Counters = 30;

    // The number of batches that still run at full speed after WaitForBatchesAsync returns. This keeps requests in flight when
    // the test injects its next fault.
    private const int ExtraBatches = 200;

    private static readonly string[] RefusalPrefixes = ["-NOQUORUM ", "-BUSY ", "-TIMEDOUT ", "-NOTREADY ", "-LOADING "];

    private readonly HistoryRecorder _recorder = new();
    private int _batches;
    private int _throttleAfterBatches = int.MaxValue;
    private Task[] _clients = [];

    /// <summary>Gets the number of pipelined batches for which all responses were received.</summary>
    public int Batches => Volatile.Read(ref _batches);

    /// <summary>
    /// Runs the clients until the fault injection completes, and fails the test if the history is not linearizable.
    /// </summary>
    /// <returns>A human-readable summary of the command outcomes.</returns>
    public async Task<string> RunAsync(Func<Task> injectFaults)
    {
        using var stop = new CancellationTokenSource();
        _clients =
        [
            .. Enumerable.Range(0, Clients).Select(i => Task.Run(() => RunClientAsync(i, new Random(seed + i), stop.Token))),
        ];
        try
        {
            await injectFaults();
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll(_clients);
        }
        var history = _recorder.ToHistory();
        var result = LinearizabilityChecker.Check(history);
        Assert.True(result.IsOk, $"seed {seed}\n{result}");
        int Count(Outcome outcome) => history.Count(o => o.Response.Outcome == outcome);
        var done = Count(Outcome.Done);
        Assert.True(done > Batches * CommandsPerBatch / 2, $"Only {done} of {history.Count} commands succeeded.");
        return $"{history.Count} commands: {done} done, {Count(Outcome.Refused)} refused, {Count(Outcome.Unknown)} unknown";
    }

    /// <summary>Waits until the given number of additional batches has completed.</summary>
    public async Task WaitForBatchesAsync(int count)
    {
        Volatile.Write(ref _throttleAfterBatches, int.MaxValue);
        await Polling.UntilIncreasedAsync(GetBatches, count);
        if (isThrottled)
            Volatile.Write(ref _throttleAfterBatches, Batches + ExtraBatches);

        long GetBatches()
        {
            _clients.FirstOrDefault(c => c.IsFaulted)?.GetAwaiter().GetResult();
            return Batches;
        }
    }

    private async Task RunClientAsync(int clientId, Random random, CancellationToken stop)
    {
        var lastRead = new Dictionary<string, (string? ParseValue, RecordVersion Version)>();
        for (var (node, batchNumber) = (clientId % nodes, 0); !stop.IsCancellationRequested; node = (node + 1) % nodes)
        {
            if (port(node) == 0)
                continue;
            try
            {
                await using var client = await RespTestClient.ConnectAsync(port(node), protocol: 2 + (clientId % 2));
                while (!stop.IsCancellationRequested && await RunBatchAsync(client, clientId, random, batchNumber++, lastRead))
                {
                    if (Interlocked.Increment(ref _batches) > Volatile.Read(ref _throttleAfterBatches))
                        await Task.Delay(random.Next(2000), CancellationToken.None);
                }
            }
            catch (Exception e) when (e is IOException or SocketException)
            {
                await Task.Delay(20, CancellationToken.None); // The node is down, so the client tries the next node.
            }
        }
    }

    private async Task<bool> RunBatchAsync(
        RespTestClient client,
        int clientId,
        Random random,
        int batch,
        Dictionary<string, (string?, RecordVersion)> lastRead
    )
    {
        var calls = Enumerable
            .Range(0, CommandsPerBatch)
            .Select(i => CreateRandomCommand(clientId, random, $"{clientId}.{batch}.{i}", lastRead))
            .ToArray();
        var tokens = calls.Select(c => _recorder.Call(c.Operation)).ToArray();
        await client.SendAsync([.. calls.SelectMany(c => RespClient.EncodeCommand([.. c.Words.Select(Encoding.UTF8.GetBytes)]))]);
        for (var i = 0; i < CommandsPerBatch; i++)
        {
            if (await client.ReadAsync() is not { } response)
                return false;
            _recorder.Return(tokens[i], response.StartsWith('-') ? ClassifyError(response) : calls[i].Read(response));
        }
        return true;
    }

    private static Response ClassifyError(string error)
    {
        if (error.StartsWith("-UNKNOWN ", StringComparison.Ordinal))
            return Response.Unknown;
        Assert.Contains(RefusalPrefixes, word => error.StartsWith(word, StringComparison.Ordinal));
        return Response.Refused;
    }

    private static (string[] Words, Operation Operation, Func<string, Response> Read) CreateRandomCommand(
        int clientId,
        Random random,
        string value,
        Dictionary<string, (string? ParseValue, RecordVersion Version)> lastRead
    )
    {
        var key = string.Create(CultureInfo.InvariantCulture, $"k{random.Next(Keys)}");
        var (before, version) = lastRead.GetValueOrDefault(key);
        switch (random.Next(12))
        {
            case < 2:
                return (["GET", key], Operation.Get(clientId, key), a => Response.Read(ParseValue(a)));
            case < 5:
                return (["FIRECLOUD.GET", key], Operation.Get(clientId, key), a => ParseVersionedGet(key, a, lastRead));
            case < 7:
                return (["SET", key, value], Operation.Put(clientId, key, value), _ => Response.Written());
            case 7:
                return (["SET", key, value, "GET"], Operation.PutReturningOld(clientId, key, value), a =>
                    Response.WithPreviousValue(ParseValue(a))
                );
            case 8:
                return (["DEL", key], Operation.Delete(clientId, key), a => Response.Deleted(a == ":1"));
            case 9 when before is null:
                return (["SET", key, value, "NX"], Operation.CompareAndSet(clientId, key, null, value), a =>
                    a == "+OK" ? Response.Swapped() : Response.NotSwapped()
                );
            case 9:
                return (["SET", key, value, "IFEQ", before], Operation.CompareAndSet(clientId, key, before, value), a =>
                    a == "+OK" ? Response.Swapped() : Response.NotSwapped()
                );
            case 10:
                return (
                    ["FIRECLOUD.CAS", key, $"{version}", value],
                    Operation.CompareAndSetByVersion(clientId, key, ToHistory(version), value),
                    a => a == "nil" ? Response.NotSwapped() : Response.Swapped(ToHistory(ParseVersion(a[1..^1])))
                );
            default:
                var counter = string.Create(CultureInfo.InvariantCulture, $"counter{random.Next(Counters)}");
                return (["INCR", counter], Operation.Increment(clientId, counter, 1), a =>
                    Response.Incremented(long.Parse(a[1..], CultureInfo.InvariantCulture))
                );
        }
    }

    // Parses a FIRECLOUD.GET response of the form [value, "version"] and remembers both for later conditional writes.
    private static Response ParseVersionedGet(string key, string response, Dictionary<string, (string?, RecordVersion)> lastRead)
    {
        var parts = response[1..^1].Split(", ");
        var (value, version) = (ParseValue(parts[0]), ParseVersion(parts[1][1..^1]));
        lastRead[key] = (value, version);
        return Response.Read(value, ToHistory(version));
    }

    private static string? ParseValue(string response) => response == "nil" ? null : response[1..^1];

    private static RecordVersion ParseVersion(string text) =>
        RecordVersion.TryParse(text, out var version) ? version : throw new FormatException(text);

    private static HistoryVersion? ToHistory(RecordVersion version) =>
        version.IsNone
            ? null
            : new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            );
}
