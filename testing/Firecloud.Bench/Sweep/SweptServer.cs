using System.Diagnostics;
using System.Net.Sockets;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Sweep;

/// <summary>The result of one row at one size and one server.</summary>
/// <param name="Micros">The CPU time of the servers for each measured step, in microseconds.</param>
/// <param name="Refusal">The error that has ended the row, or null.</param>
internal sealed record Cost(double Micros, string? Refusal = null);

/// <summary>Loads the fixtures of the sweep into Firecloud or Redis, and measures rows there.</summary>
/// <param name="port">The Redis port that receives the commands.</param>
/// <param name="processes">The processes whose CPU time counts.</param>
/// <param name="seed">The seed of the positions and texts.</param>
/// <param name="interfaces">The other interfaces of Firecloud, or null for Redis.</param>
internal sealed class SweptServer(int port, IReadOnlyList<ServerProcess> processes, int seed, OtherInterfaces? interfaces)
{
    private const int Windows = 3;

    private static readonly TimeSpan RowTimeout = TimeSpan.FromMinutes(5);
    private static readonly TimeSpan SlowWindow = TimeSpan.FromSeconds(1);

    private readonly Random _random = new(seed);
    private long _sequence = 10_000_000;

    public CpuMeter Meter { get; } = new(processes);

    /// <exception cref="SetupException">The server has refused a command.</exception>
    public async Task LoadAsync(Family family, int size, CancellationToken stop)
    {
        await using var runner = new StepRunner(port, otherClients: 0, interfaces, stop);
        try
        {
            foreach (var command in family.Fixture.Prepend("FLUSHALL").SelectMany(CreateTemplate(size).ExpandInParts))
                await runner.RunAsync(command);
        }
        catch (IOException e)
        {
            throw new SetupException($"The keys of the family '{family.Name}' could not be created at size {size}: {e.Message}");
        }
    }

    /// <summary>Returns the median cost of several windows, which follow one window of warm-up.</summary>
    public async Task<Cost> MeasureAsync(string row, int size, TimeSpan time, CancellationToken stop)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(stop);
        deadline.CancelAfter(RowTimeout);
        await using var runner = new StepRunner(port, size, interfaces, deadline.Token);
        var steps = row.Split(';', StringSplitOptions.TrimEntries);
        try
        {
            if (row.Contains("@once", StringComparison.Ordinal))
                return new Cost(await RunWindowAsync(runner, steps, size, TimeSpan.Zero));
            await RunWindowAsync(runner, steps, size, time / Windows);
            List<double> costs = [];
            var clock = Stopwatch.StartNew();
            while (costs.Count < Windows && clock.Elapsed < time + SlowWindow)
                costs.Add(await RunWindowAsync(runner, steps, size, time / Windows));
            return new Cost(Spread.FromValues(costs).Median);
        }
        catch (Exception e)
            when (e is IOException or SocketException or OperationCanceledException && !stop.IsCancellationRequested)
        {
            return new Cost(0, e.Message);
        }
    }

    private Template CreateTemplate(int size) => new(size, ++_sequence, _random);

    private async Task<double> RunWindowAsync(StepRunner runner, string[] steps, int size, TimeSpan time)
    {
        var micros = 0.0;
        var count = 0;
        var clock = Stopwatch.StartNew();
        do
        {
            var template = CreateTemplate(size);
            double? startMicros = null;
            foreach (var step in Array.ConvertAll(steps, template.Expand))
            {
                var isMeasured = step[0] != '-';
                if (isMeasured)
                    startMicros ??= Meter.ReadMicros();
                else
                    Stop();
                await runner.RunAsync(step.TrimStart('-'));
            }
            Stop();
            count += Math.Max(1, steps.Count(step => step[0] is not ('-' or '@')));

            void Stop()
            {
                if (startMicros is { } start)
                    micros += Meter.ReadMicros() - start;
                startMicros = null;
            }
        } while (clock.Elapsed < time);
        return Math.Max(1, micros / count);
    }
}
