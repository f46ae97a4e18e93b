using System.Threading.Channels;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Ranges;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class BulkOperationTests
{
    private static readonly OperationResult Busy = OperationResult.Refused(RefusalCode.Busy, "busy");

    private readonly Clock _clock = new();
    private readonly ProgressStep _step = new("write", null);
    private readonly List<IReadOnlyList<(StoreKey Key, Operation Operation)>> _batches = [];

    [Theory]
    [InlineData(0, 1020)]
    [InlineData(100_000, 11)]
    [InlineData(1 << 20, 1)]
    public async Task BulkWriter_grows_its_batches_up_to_a_byte_limit(int valueLength, int largestBatch)
    {
        await CreateWriter().RunAsync(CreatePuts(30_000, valueLength));
        Assert.Equal((30_000, largestBatch), (_step.Records, _batches.Max(batch => batch.Count)));
    }

    [Theory]
    [InlineData(0, 1, 16, 250)]
    [InlineData(200, 0, 1020, 1020)]
    public async Task BulkWriter_keeps_its_batches_small_only_if_their_size_causes_latency(
        int fixedMs,
        int keyMs,
        int min,
        int max
    )
    {
        await CreateWriter(getLatencyMs: count => fixedMs + (keyMs * count)).RunAsync(CreatePuts(30_000));
        Assert.InRange(_batches.Max(batch => batch.Count), min, max);
    }

    [Fact]
    public async Task BulkWriter_keeps_its_batches_short_on_a_slow_link()
    {
        await CreateWriter(getLatencyMs: count => 1 + (10 * count)).RunAsync(CreatePuts(1000, valueLength: 1000));
        Assert.InRange(_batches.Average(batch => batch.Count), 2, 6);
    }

    [Fact]
    public async Task BulkWriter_keeps_its_batches_small_while_they_are_throttled()
    {
        await CreateWriter(_ => OperationResult.Applied with { Backpressure = Task.CompletedTask }).RunAsync(CreatePuts(3000));
        Assert.Equal(32, _batches.Max(batch => batch.Count));
    }

    [Theory]
    [InlineData(false, 2)]
    [InlineData(true, 1)]
    public async Task BulkWriter_overlaps_batches_unless_they_share_a_key(bool repeatsKey, int inFlight)
    {
        var gate = new TaskCompletionSource();
        var puts = AsyncEnumerable.Range(0, 200).Select(i => (new Key(repeatsKey ? "k" : $"{i}"), Operation.Put([(byte)i])));
        var running = CreateWriter(wait: () => gate.Task).RunAsync(puts);
        Assert.Equal(inFlight, _batches.Count);
        gate.SetResult();
        await running;
        Assert.All(_batches, batch => Assert.Distinct(batch.Select(write => write.Key)));
        Assert.Equal((200, 199), (_step.Records, (int)_batches[^1][^1].Operation.Value![0]));
    }

    [Fact]
    public async Task BulkWriter_sends_what_it_has_read_when_the_source_waits_or_fails()
    {
        var source = Channel.CreateUnbounded<(Key, Operation)>();
        await source.Writer.WriteAsync((new Key("a"), Operation.Put([])));
        var running = CreateWriter().RunAsync(source.Reader.ReadAllAsync());
        Assert.Equal(1, _step.Records);
        await source.Writer.WriteAsync((new Key("b"), Operation.Put([])));
        source.Writer.Complete(new IOException());
        await Assert.ThrowsAsync<IOException>(() => running);
        Assert.Equal(2, _step.Records);
    }

    [Fact]
    public async Task BulkWriter_retries_refused_writes_for_as_long_as_any_of_them_succeeds()
    {
        await CreateWriter(i => i == 0 ? OperationResult.Applied : Busy, _ => 40_000).RunAsync(CreatePuts(4));
        Assert.Equal([4, 3, 2, 1], _batches.Select(batch => batch.Count));

        var stalled = CreateWriter(_ => Busy, _ => 70_000);
        await stalled.RunAsync(CreatePuts(1000));
        Assert.InRange(stalled.Failures.Count, 1, 200);
        Assert.Equal(4, _step.Records);
    }

    [Theory]
    [InlineData("b", 0)]
    [InlineData("a", 1)]
    public async Task BulkWriter_fails_if_a_key_recurs_after_an_unknown_outcome(string secondKey, int failures)
    {
        var (attempts, put) = (0, Operation.Put(new byte[1 << 20]));
        var writer = new BulkWriter(SendAsync, _ => true, _step);
        await writer.RunAsync(new[] { (new Key("a"), put), (new Key(secondKey), put) }.ToAsyncEnumerable());
        Assert.Equal(failures, writer.Failures.Count);

        Task<OperationResult[]> SendAsync(object batch) =>
            Task.FromResult<OperationResult[]>([attempts++ == 0 ? OperationResult.Unknown("lost") : OperationResult.Applied]);
    }

    [Fact]
    public async Task RestoreTarget_refuses_to_resume_if_a_missing_key_cannot_have_been_in_flight_at_the_interruption()
    {
        Assert.False((await CheckWithoutFirstKeyAsync(BulkWriter.MaxWritesInFlight)).IsRestored(0));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => CheckWithoutFirstKeyAsync(BulkWriter.MaxWritesInFlight + 1));

        Task<RestoreTarget> CheckWithoutFirstKeyAsync(int count) =>
            RestoreTarget.CheckAsync(Create(count, 5).Skip(1).ToAsyncEnumerable(), Create(count, 1), 0, _step);

        static IEnumerable<BackupRecord> Create(int count, uint epoch) =>
            Enumerable
                .Range(0, count)
                .Select(i => new BackupRecord([(byte)(i >> 8), (byte)i], [], new(new(epoch, 1, 0, 0), 1), 0));
    }

    [Fact]
    public async Task PrefixDeletion_retries_a_busy_refusal_but_not_an_unknown_outcome()
    {
        var unknown = OperationResult.Unknown("lost");
        var results = new Queue<OperationResult[]>([
            [OperationResult.Applied, Busy],
            [unknown],
        ]);
        RangeResponse[] pages = [new([new() { Key = new("a") }, new() { Key = new("b") }], null)];
        var deletion = await PrefixDeletion.DeletePagesAsync(
            KeyInterval.All,
            pages.ToAsyncEnumerable(),
            Operation.Delete(),
            _ => Task.FromResult(results.Dequeue()),
            _step,
            default
        );
        Assert.Equal(new RangeDeletion(1, KeyInterval.All, unknown) { Unknown = 1 }, deletion);
    }

    [Fact]
    public async Task PrefixDeletion_does_not_count_a_key_that_another_client_has_deleted()
    {
        OperationResult[] results = [OperationResult.Applied, OperationResult.Applied with { Outcome = Outcome.NotMatched }];
        RangeResponse[] pages = [new([new() { Key = new("a") }, new() { Key = new("b") }], null)];
        var deletion = await PrefixDeletion.DeletePagesAsync(
            KeyInterval.All,
            pages.ToAsyncEnumerable(),
            Operation.Delete(),
            _ => Task.FromResult(results),
            _step,
            default
        );
        Assert.Equal(1, deletion.Deleted);
    }

    // The backup contains the keys b, d, f and h, of which d expires.
    [Theory]
    [InlineData("", 0, "bdfh")]
    [InlineData("bf", 0, "dh")]
    [InlineData("bdh", 0, "f")]
    [InlineData("bdfh", 0, "")]
    [InlineData("bdfh", 6, "bdfh")]
    [InlineData("bc", 0, null)]
    [InlineData("bi", 0, null)]
    public async Task RestoreTarget_selects_the_missing_and_outdated_keys_and_refuses_other_keys(
        string keys,
        int minEpoch,
        string? expected
    )
    {
        var check = RestoreTarget.CheckAsync(Create(keys, 5).ToAsyncEnumerable(), Create("bdfh", 1), minEpoch, _step);
        if (expected is null)
        {
            await Assert.ThrowsAsync<FirecloudRefusedException>(() => check);
            return;
        }
        var target = await check;
        Assert.Equal(expected, string.Concat("bdfh".Where((_, position) => !target.IsRestored(position))));
        Assert.All(expected, name => Assert.Equal(keys.Contains(name), !target.GetVersion([(byte)name]).IsNone));

        static IEnumerable<BackupRecord> Create(string names, uint epoch) =>
            names.Select(name => new BackupRecord([(byte)name], [], new(new(epoch, 1, 0, 0), 1), name == 'd' ? 1 : 0));
    }

    [Fact]
    public void ProgressStep_reports_the_recent_rate_and_the_remaining_time()
    {
        var reports = new List<BulkProgress>();
        var step = new ProgressStep("restore", new StepObserver("restore", reports.Add)) { Time = _clock, Total = 100_000 };
        for (; _clock.NowMs <= 120_000; _clock.NowMs += 1000)
            step.Add(_clock.NowMs <= 10_000 ? 1000 : 100, 0);
        Assert.Null(reports[0].RemainingTime);
        Assert.Equal((1000, 89), Round(reports[10]));
        Assert.Equal((100, 780), Round(reports[^1]));

        static (double, double) Round(BulkProgress report) =>
            (Math.Round(report.RecordsPerSecond), Math.Round(report.RemainingTime!.Value.TotalSeconds));
    }

    private static IAsyncEnumerable<(Key, Operation)> CreatePuts(int count, int valueLength = 0)
    {
        var put = Operation.Put(new byte[valueLength]);
        return AsyncEnumerable.Range(0, count).Select(i => (new Key($"{i:00000}"), put));
    }

    private BulkWriter CreateWriter(
        Func<int, OperationResult>? getResult = null,
        Func<int, int>? getLatencyMs = null,
        Func<Task>? wait = null
    )
    {
        return new BulkWriter(SendAsync, result => result == Busy, _step) { Time = _clock };

        async Task<OperationResult[]> SendAsync(IReadOnlyList<(StoreKey Key, Operation Operation)> batch)
        {
            _batches.Add(batch);
            _clock.NowMs += getLatencyMs?.Invoke(batch.Count) ?? 0;
            await (wait?.Invoke() ?? Task.CompletedTask);
            return [.. batch.Select((_, i) => getResult?.Invoke(i) ?? OperationResult.Applied)];
        }
    }

    private sealed class Clock : TimeProvider
    {
        public long NowMs { get; set; }

        public override long TimestampFrequency => 1000;

        public override long GetTimestamp() => NowMs;
    }
}
