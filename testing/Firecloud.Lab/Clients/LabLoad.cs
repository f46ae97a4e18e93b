// Each client runs operations sequentially on a small set of keys, starting one every few milliseconds, and never writes the same
// value twice. The load records a history for the linearizability checker and latency samples for measuring availability gaps.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Lab.Faults;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Clients;

/// <summary>Generates and records the client load of a scenario.</summary>
/// <param name="clients">The clients, ordered by client index.</param>
/// <param name="supportsIncrement">True if the store supports increments.</param>
/// <param name="seed">The random seed for choosing operations and keys.</param>
/// <param name="timeout">The timeout of each operation.</param>
internal sealed class LabLoad(IReadOnlyList<ILabClient> clients, bool supportsIncrement, int seed, TimeSpan timeout)
    : IAsyncDisposable
{
    private const int Keys = 12;
    private const int Counters = 3;

    private readonly ConcurrentQueue<Sample> _samples = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly long _start = Stopwatch.GetTimestamp();

    // The start time of each client's most recent successful operation.
    private readonly long[] _lastSuccessStartUs = [.. Enumerable.Repeat(long.MinValue, clients.Count)];
    private long _scenarioStartUs;
    private Task? _running;

    /// <summary>Gets the time between the starts of two operations of a client.</summary>
    public TimeSpan OperationInterval { get; init; } = TimeSpan.FromMilliseconds(5);

    public HistoryRecorder Recorder { get; init; } = new() { TransitTime = RespLabClient.ForwardingTime };

    /// <summary>Gets the function that maps a client index and a key name to the key that the client uses.</summary>
    public Func<int, string, string> MapKey { get; init; } = (_, name) => name;

    /// <summary>Gets the time since the start of the scenario, in microseconds.</summary>
    public long NowUs => RawUs - Volatile.Read(ref _scenarioStartUs);

    public IReadOnlyList<Operation> History => Recorder.ToHistory();

    /// <summary>Gets the samples of all completed operations, ordered by completion time.</summary>
    public IReadOnlyList<Sample> Samples =>
        [
            .. _samples
                .OrderBy(s => s.ReturnUs)
                .Select(s => s with { CallUs = s.CallUs - _scenarioStartUs, ReturnUs = s.ReturnUs - _scenarioStartUs }),
        ];

    private long RawUs => (long)((Stopwatch.GetTimestamp() - _start) * 1e6 / Stopwatch.Frequency);

    public void Start() =>
        _running = Task.WhenAll(clients.Select((c, i) => Task.Run(() => RunAsync(i, c, new Random(seed + i)))));

    /// <summary>
    /// Marks the current time as the start of the scenario (time 0). Operations that ran before this call get negative
    /// timestamps.
    /// </summary>
    public void MarkScenarioStart() => Volatile.Write(ref _scenarioStartUs, RawUs);

    /// <summary>
    /// Returns true if the client has successfully completed an operation that started at or after <paramref name="sinceUs"/>, in
    /// microseconds since the start of the scenario.
    /// </summary>
    public bool HasSucceededSince(int client, long sinceUs) =>
        Volatile.Read(ref _lastSuccessStartUs[client]) >= sinceUs + Volatile.Read(ref _scenarioStartUs);

    /// <summary>Stops the load and waits for the in-flight operations to complete.</summary>
    public async Task StopAsync()
    {
        await _stop.CancelAsync();
        if (_running is not null)
            await _running;
    }

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        foreach (var client in clients)
            await client.DisposeAsync();
        _stop.Dispose();
    }

    private async Task RunAsync(int clientIndex, ILabClient client, Random random)
    {
        var knownVersions = new Dictionary<string, HistoryVersion?>();
        for (var i = 0; !_stop.IsCancellationRequested; i++)
        {
            var operation = NextOperation(clientIndex, i, random, knownVersions);
            var call = Recorder.Call(operation);
            var callUs = RawUs;
            var result = await client.RunAsync(operation, timeout);
            var returnUs = RawUs;
            Recorder.Return(call, result.Response);
            _samples.Enqueue(
                new Sample(
                    clientIndex,
                    callUs,
                    returnUs,
                    result.Error,
                    result.Response.Outcome == Outcome.Unknown,
                    $"{HistoryText.FormatRequest(operation)}: {result.Text}"
                )
            );
            if (result.Error is null)
                Volatile.Write(ref _lastSuccessStartUs[clientIndex], callUs);
            if (result.Error is null && operation.Kind != OperationKind.Increment)
                RememberVersion(knownVersions, operation, result.Response);
            var remaining = OperationInterval - TimeSpan.FromMicroseconds(RawUs - callUs);
            if (remaining > TimeSpan.Zero)
                await Task.Delay(remaining);
        }
    }

    private Operation NextOperation(int clientIndex, int i, Random random, Dictionary<string, HistoryVersion?> knownVersions)
    {
        var key = MapKey(clientIndex, string.Create(CultureInfo.InvariantCulture, $"k{random.Next(Keys)}"));
        var value = string.Create(CultureInfo.InvariantCulture, $"{clientIndex}.{i}");
        return random.Next(10) switch
        {
            < 4 => Operation.Get(clientIndex, key),
            < 7 => Operation.Put(clientIndex, key, value),
            7 when supportsIncrement => Operation.Increment(
                clientIndex,
                MapKey(clientIndex, string.Create(CultureInfo.InvariantCulture, $"n{random.Next(Counters)}")),
                1
            ),
            _ when knownVersions.TryGetValue(key, out var version) => Operation.CompareAndSetByVersion(
                clientIndex,
                key,
                version,
                value
            ),
            _ => Operation.Get(clientIndex, key),
        };
    }

    // Remembers the version that the next compare-and-set on the key will expect. If a put returns no version, the stale version
    // is kept on purpose, so that some compare-and-sets fail.
    private static void RememberVersion(Dictionary<string, HistoryVersion?> knownVersions, Operation operation, Response result)
    {
        if (result.Version is not null || operation.Kind == OperationKind.Get)
            knownVersions[operation.Key] = result.Version;
        else if (operation.Kind == OperationKind.CompareAndSetByVersion)
            knownVersions.Remove(operation.Key);
    }
}
