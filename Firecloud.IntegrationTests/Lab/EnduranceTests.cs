using System.Net;
using System.Net.Sockets;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Endurance;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Processes;
using Xunit;
using static Firecloud.Lab.Endurance.DataSetChecker;

namespace Firecloud.IntegrationTests.Lab;

public class EnduranceTests
{
    private static readonly DateTime Start = new(2026, 1, 1, 0, 0, 0, DateTimeKind.Utc);

    [Theory]
    [InlineData(Outcome.Done, false, true)]
    [InlineData(Outcome.Refused, true, false)]
    [InlineData(Outcome.Unknown, true, true)]
    public void Data_set_checker_accepts_only_values_that_a_write_outcome_allows(Outcome outcome, bool allowsOld, bool allowsNew)
    {
        var checker = new DataSetChecker(2);
        checker.EndWrite(0, checker.BeginWrite(), outcome);
        Assert.Equal(allowsOld, checker.CheckRead(0, GetValue(0, 0)) is null);
        Assert.Equal(allowsNew, checker.CheckRead(0, GetValue(0, 1)) is null);
        Assert.NotNull(checker.CheckRead(0, null));
        Assert.NotNull(checker.CheckRead(1, GetValue(0, 0)));
    }

    [Fact]
    public void Data_set_checker_rejects_an_unknown_write_after_a_later_write_has_completed()
    {
        var checker = new DataSetChecker(1);
        checker.EndWrite(0, checker.BeginWrite(), Outcome.Unknown);
        checker.EndWrite(0, checker.BeginWrite(), Outcome.Done);
        Assert.NotNull(checker.CheckRead(0, GetValue(0, 1)));
    }

    [Fact]
    public async Task Data_set_checker_finds_a_missing_a_repeated_and_a_stale_key_in_a_scan()
    {
        var checker = new DataSetChecker(2);
        Assert.Null(await ScanAsync(1, 0));
        Assert.Equal("1 of 2 keys are missing", await ScanAsync(1));
        Assert.NotNull(await ScanAsync(1, 1));
        checker.EndWrite(0, checker.BeginWrite(), Outcome.Done);
        Assert.NotNull(await ScanAsync(1, 0));

        Task<string?> ScanAsync(params int[] keys) =>
            checker.CheckScanAsync(keys.Select(key => (GetKey(key), GetValue(key, 0))).ToAsyncEnumerable());
    }

    [Theory]
    [InlineData("v", 11, true)]
    [InlineData(null, 11, true)]
    [InlineData(null, 9, false)]
    [InlineData("v", 13, false)]
    [InlineData("other", 9, false)]
    public void Session_key_must_be_readable_before_it_expires_and_absent_afterwards(string? value, int second, bool isValid) =>
        Assert.Equal(
            isValid,
            new Session("k", "v", TimeSpan.FromSeconds(10), At(0), At(2)).CheckRead(value, At(second), At(second)) is null
        );

    [Theory]
    [InlineData(Outcome.Done)]
    [InlineData(Outcome.Refused)]
    [InlineData(Outcome.Unknown)]
    public void Queue_checker_finds_lost_repeated_and_refused_jobs(Outcome outcome)
    {
        var checker = new QueueChecker();
        var (early, late) = (checker.BeginPush(), checker.BeginPush());
        Assert.Null(checker.Deliver(early));
        Assert.Equal(outcome == Outcome.Refused, checker.EndPush(early, outcome, At(0)) is not null);
        Assert.Null(checker.EndPush(late, outcome, At(2)));
        Assert.Null(checker.CheckDelivered(At(1)));
        Assert.Equal(outcome == Outcome.Done, checker.CheckDelivered(At(3)) is not null);
        Assert.Equal(outcome == Outcome.Refused, checker.Deliver(late) is not null);
        Assert.NotNull(checker.Deliver(late));
    }

    [Fact]
    public void Stream_checker_accepts_an_older_ID_or_a_repeated_delivery_only_from_a_concurrent_command()
    {
        var checker = new StreamChecker();
        var concurrent = checker.Progress;
        var first = checker.Jobs.BeginPush();
        var second = checker.Jobs.BeginPush();
        Assert.Null(checker.EndAdd(concurrent, second, Outcome.Done, "1-10"));
        Assert.Null(checker.EndAdd(concurrent, first, Outcome.Done, "1-9"));
        Assert.NotNull(checker.EndAdd(checker.Progress, first, Outcome.Done, "1-9"));

        Assert.Null(checker.Deliver(checker.Progress, first, "1-9", isNew: true));
        Assert.Null(checker.Deliver(checker.Progress, first, "1-9", isNew: false));
        Assert.NotNull(checker.Deliver(checker.Progress, first, "1-9", isNew: true));
        Assert.NotNull(checker.Deliver(checker.Progress, second, "1-9", isNew: false));
        Assert.NotNull(checker.Deliver(checker.Progress, first, "2-0", isNew: true));

        checker.Acknowledge("1-9");
        Assert.Null(checker.Deliver(concurrent, first, "1-9", isNew: false));
        Assert.NotNull(checker.Deliver(checker.Progress, first, "1-9", isNew: false));
        Assert.Equal(1, checker.Jobs.Waiting);
    }

    [Fact]
    public void Lock_checker_detects_concurrent_holders_and_a_reused_fencing_token()
    {
        using var lost = new CancellationTokenSource();
        var checker = new LockChecker();
        Assert.Null(checker.Acquire("1", lost.Token));
        lost.Cancel();
        Assert.Null(checker.Acquire("2", default));
        checker.Release("1");
        Assert.Contains("concurrently", checker.Acquire("3", default), StringComparison.Ordinal);
        checker.Release("3");
        Assert.Contains("was followed by", checker.Acquire("3", default), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(2, 2, 15, "NOQUORUM", true)]
    [InlineData(2, 2, 5, "NOQUORUM", false)]
    [InlineData(2, 2, 25, "NOQUORUM", false)]
    [InlineData(2, 2, 15, "NOPERM", false)]
    [InlineData(0, 1, 15, "NOQUORUM", false)]
    [InlineData(0, 1, 15, "UNKNOWN", true)]
    [InlineData(2, 1, 15, "UNKNOWN", false)]
    public void Client_error_is_attributed_only_to_a_fault_that_can_cause_it(
        int killed,
        int node,
        int second,
        string code,
        bool expected
    )
    {
        var fault = new RunEvent(At(10), At(20), EventKind.Fault, FaultInjector.Kill, "") { Nodes = [killed] };
        var kind = code == "UNKNOWN" ? EventKind.Unknown : EventKind.Refused;
        var error = new RunEvent(At(second), At(second), kind, "data", $"{code}: text") { Nodes = [node] };
        Assert.Equal(expected, ErrorClassifier.FindCause(error, [fault]) is not null);
    }

    [Theory]
    [InlineData(0, "connection lost", true)]
    [InlineData(0, "timeout", false)]
    [InlineData(1, "UNKNOWN", false)]
    public void Planned_restart_explains_only_the_closed_connections_of_its_node(int node, string code, bool expected)
    {
        var restart = new RunEvent(At(10), At(20), EventKind.Fault, FaultInjector.Restart, "") { Nodes = [0] };
        var error = new RunEvent(At(15), At(15), EventKind.Unknown, "data", $"{code}: text") { Nodes = [node] };
        Assert.Equal(expected, ErrorClassifier.FindCause(error, [restart]) is not null);
    }

    [Fact]
    public async Task Lost_connection_reports_the_time_of_its_last_response()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        await using var client = new RespLabClient("127.0.0.1", ((IPEndPoint)listener.LocalEndpoint).Port);
        var first = client.ExecuteAsync(["PING"], LoadRunner.Timeout);
        using var server = await listener.AcceptSocketAsync();
        var respondedAt = DateTime.UtcNow;
        await server.SendAsync("+PONG\r\n"u8.ToArray());
        Assert.Null((await first).Result.Error);
        var closedAt = DateTime.UtcNow;
        server.Close();

        var (result, _) = await client.ExecuteAsync(["PING"], LoadRunner.Timeout);
        Assert.Equal("connection lost", result.Error);
        Assert.InRange(Assert.NotNull(result.LastConnectedAt), respondedAt, closedAt);
    }

    [Theory]
    [InlineData("2026-01-01T00:00:15.000Z info: links[206] text", true)]
    [InlineData("2026-01-01T00:00:15.000Z warn: UdpTransport[106] text", true)]
    [InlineData("2026-01-01T00:00:05.000Z warn: UdpTransport[106] text", false)]
    [InlineData("2026-01-01T00:00:15.000Z fail: replica[213] DIVERGENCE", false)]
    [InlineData("2026-01-01T00:00:15.000Z fail: gateway[0] NullReferenceException", false)]
    [InlineData("Unhandled exception.", false)]
    public void Log_line_is_accepted_only_if_it_is_informational_or_has_a_known_cause(string line, bool expected)
    {
        RunEvent[] faults = [new(At(10), DateTime.MaxValue, EventKind.Fault, FaultInjector.Kill, "")];
        var warning = ErrorClassifier.ParseWarning(0, line);
        Assert.Equal(expected, warning is null || ErrorClassifier.FindCause(warning, faults) is not null);
    }

    [Theory]
    [InlineData(FaultInjector.LinkFailure)]
    [InlineData(FaultInjector.ClockAhead)]
    [InlineData(FaultInjector.ClockBehind)]
    public void Client_error_is_not_attributed_to_a_fault_that_leaves_its_node_available(string name)
    {
        var fault = new RunEvent(At(10), At(20), EventKind.Fault, name, "") { Nodes = [0] };
        var error = new RunEvent(At(15), At(15), EventKind.Refused, "data", "NOQUORUM: text") { Nodes = [0] };
        Assert.Null(ErrorClassifier.FindCause(error, [fault]));
    }

    [Theory]
    [InlineData(0, "2026-01-02T00:00:15.000Z", true)]
    [InlineData(0, "2026-01-02T00:00:19.000Z", false)]
    [InlineData(1, "2026-01-02T00:00:15.000Z", false)]
    public void Warning_of_a_node_with_a_wrong_clock_is_matched_at_its_true_time(int node, string time, bool expected)
    {
        RunEvent[] causes =
        [
            new(At(10), At(20), EventKind.Fault, FaultInjector.ClockAhead, "") { Nodes = [0] },
            new(At(14), At(15), EventKind.Condition, MachineMonitor.DiskStall, ""),
        ];
        var warning = ErrorClassifier.ParseWarning(node, $"{time} warn: replica[214] text")!;
        Assert.Equal(expected, ErrorClassifier.FindCause(warning, causes) is not null);
    }

    [Fact]
    public void Leak_check_tolerates_warm_up_and_spikes_but_rejects_steady_growth_and_missing_samples()
    {
        Assert.True(LevelsOff(90, time => time % 7 == 0 ? 100 * time : Math.Min(300, 10 * time)));
        Assert.False(LevelsOff(90, time => 300 + 2 * time));
        Assert.False(LevelsOff(60, _ => 300));

        static bool LevelsOff(int samples, Func<int, double> value) =>
            Metric.Handles.Judge(CreateSeries(samples, value), control: [], At(0), At(90)).LevelsOff;
    }

    [Theory]
    [InlineData(1.5, 1.5, true)]
    [InlineData(1.5, 1, false)]
    [InlineData(1, 0.5, false)]
    public void Processor_use_and_latency_may_grow_only_with_the_control_load(double growth, double slowdown, bool levelsOff)
    {
        var series = CreateSeries(90, time => time < 60 ? 100 : 100 * growth);
        var control = CreateSeries(90, time => time < 60 ? 1 : slowdown);
        Assert.Equal(levelsOff, Metric.Cpu.Judge(series, control, At(0), At(90)).LevelsOff);
        Assert.Equal(levelsOff, Metric.P99.Judge(series, control, At(0), At(90)).LevelsOff);
        Assert.Equal(
            growth == 1,
            Metric.Memory.Judge(CreateSeries(90, time => time < 60 ? 1000 : 1000 * growth), control, At(0), At(90)).LevelsOff
        );
    }

    [Fact]
    public void Fault_plan_has_every_kind_of_fault_and_no_restart_that_would_hide_a_leak()
    {
        var duration = TimeSpan.FromMinutes(90);
        var plan = FaultInjector.Plan(1, duration).ToList();
        Assert.Equivalent(plan, FaultInjector.Plan(1, duration).ToList());
        Assert.Equal(14, plan.DistinctBy(fault => fault.Name).Count());
        Assert.DoesNotContain(plan, fault =>
            fault.Name is FaultInjector.Kill or FaultInjector.LostDisk or FaultInjector.Restart
            && fault.Nodes.Any(node => node <= 1)
            && fault.At > duration / 4
        );
    }

    [Theory]
    [InlineData(nameof(EventKind.Violation))]
    [InlineData(nameof(EventKind.Failure))]
    [InlineData(nameof(EventKind.Refused))]
    public void Report_passes_only_a_finished_run_without_problems(string problem)
    {
        using var directory = new WorkDirectory();
        var log = new RunLog(directory.Path);
        log.Add(EventKind.Load, "run", "");
        log.Measure(Metric.Memory.Name, "node 0", 100);
        Assert.False(EnduranceReport.Write(directory.Path).IsCorrect);
        log.Add(EventKind.Finished, "run", "");
        Assert.True(EnduranceReport.Write(directory.Path).IsCorrect);
        log.Add(Enum.Parse<EventKind>(problem), "data", "planted");
        Assert.False(EnduranceReport.Write(directory.Path).IsCorrect);
        Assert.Contains("planted", File.ReadAllText(Path.Combine(directory.Path, "report.md")), StringComparison.Ordinal);
        Assert.True(File.Exists(Path.Combine(directory.Path, "memory.svg")));
    }

    private static Measurement[] CreateSeries(int samples, Func<int, double> value) =>
        [.. Enumerable.Range(0, samples).Select(time => new Measurement(At(time), "", "", value(time)))];

    private static DateTime At(int second) => Start.AddSeconds(second);
}
