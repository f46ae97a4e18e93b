using Akka.Actor;
using Akka.Event;
using Firecloud.Common.Logs;
using Firecloud.Host.Logs;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Logs;

/// <summary>
/// Verifies that a full or blocked output stream never blocks the threads that log, and that logging resumes when the stream
/// recovers.
/// </summary>
public sealed class LogWriterTests
{
    private static readonly TimeSpan WaitTimeout = Polling.Timeout;

    [Fact]
    public void Close_keeps_the_queued_lines_and_discards_later_ones()
    {
        using var output = new MemoryStream();
        var writer = new LogWriter(() => output);
        writer.Write("before");

        writer.Close();
        writer.Write("after");

        writer.Flush(TimeSpan.FromSeconds(30));
        Assert.Equal("before\n"u8.ToArray(), output.ToArray());
    }

    [Fact]
    public async Task LogWriter_reports_the_number_of_dropped_lines_when_the_output_recovers()
    {
        using var output = new FakeOutputStream { IsFull = true };
        var writer = new LogWriter(() => output) { RetryDelay = TimeSpan.FromMilliseconds(1) };
        writer.Write("lost");
        await Polling.UntilAsync(() => writer.Dropped == 1);
        output.IsFull = false;
        writer.Write("kept");
        await Polling.UntilAsync(() => output.Text.EndsWith("kept\n", StringComparison.Ordinal), () => output.Text);
        Assert.Contains("1 log lines were dropped: disk full", output.Text, StringComparison.Ordinal);
        Assert.DoesNotContain("lost\n", output.Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task LogWriter_drops_lines_instead_of_blocking_callers_when_the_output_is_blocked()
    {
        using var output = new FakeOutputStream();
        output.Gate.Reset();
        var writer = new LogWriter(() => output);
        var line = new string('x', 1000);
        writer.Write(line);
        await Polling.UntilAsync(() => output.HasBeenCalled);
        // This loop would never finish if the blocked output stream also blocked the callers of Write.
        for (var i = 1; i < 2000; i++)
            writer.Write(line);
        Assert.InRange(writer.Dropped, 900, 1999);
        writer.Flush(TimeSpan.FromMilliseconds(1));
        output.Gate.Set();
        writer.Flush(WaitTimeout);
        writer.Write("after");
        writer.Flush(WaitTimeout);
        Assert.Contains($"{writer.Dropped} log lines were dropped", output.Text, StringComparison.Ordinal);
        Assert.EndsWith("after\n", output.Text, StringComparison.Ordinal);
        Assert.Equal(2000 - writer.Dropped, output.Text.Split('\n').Count(l => l == line));
    }

    [Fact]
    public async Task LogWriter_buffers_audit_entries_up_to_a_separate_limit_and_reports_drops_without_waiting_for_a_write()
    {
        using var output = new FakeOutputStream();
        output.Gate.Reset();
        var writer = new LogWriter(() => output);
        writer.Write("first");
        await Polling.UntilAsync(() => output.HasBeenCalled);
        writer.Write(new string('x', LogWriter.MaxBufferedChars));
        var entry = new string('a', LogWriter.MaxAuditChars / 16 - 1);
        for (var i = 0; i < 17; i++)
            writer.Write(entry, isAudit: true);
        Assert.Equal(1, writer.Dropped);
        Assert.True(writer.HasAuditBacklog);
        output.Gate.Set();
        await Polling.UntilAsync(() => output.Text.EndsWith("too slow\n", StringComparison.Ordinal));
        Assert.Equal(16, output.Text.Split('\n').Count(line => line == entry));
        Assert.False(writer.HasAuditBacklog);
    }

    [Fact]
    public async Task NodeLog_receives_events_without_a_logger_actor()
    {
        using var system = ActorSystem.Create("log", NodeLog.AddTo("akka.loglevel = ERROR"));
        Assert.IsType<NodeLog>(system.Settings.StdoutLogger);
        Assert.Equal("ERROR", system.Settings.StdoutLogLevel);
        await Assert.ThrowsAsync<ActorNotFoundException>(() => system.ActorSelection("/system/log*").ResolveOne(WaitTimeout));
    }

    [Fact]
    public void AkkaLog_keeps_logging_after_a_message_fails_to_format()
    {
        using var output = new FakeOutputStream();
        var writer = new LogWriter(() => output);
        var log = new AkkaLog(writer);
        log.Tell(new Info("source", typeof(LogWriterTests), "good"), ActorRefs.NoSender);
        log.Tell(new Error(null, "source", typeof(LogWriterTests), new Unprintable()), ActorRefs.NoSender);
        log.Tell(new Info("source", typeof(LogWriterTests), "good"), ActorRefs.NoSender);
        for (var i = 0; i < 5; i++)
        {
            log.Tell(new Warning("source", typeof(Akka.Remote.RemoteSettings), "Tried to associate"), ActorRefs.NoSender);
            log.Tell(new Warning("remoting (akka://log)", typeof(ActorSystem), "Tried to associate"), ActorRefs.NoSender);
        }
        writer.Flush(WaitTimeout);
        Assert.Equal(2, output.Text.Split("good").Length - 1);
        Assert.Contains("Failed to format a log message: test failure", output.Text, StringComparison.Ordinal);
        Assert.Equal(1, output.Text.Split("Tried to associate").Length - 1);
    }

    [Fact]
    public void Write_escapes_line_breaks_and_terminal_controls()
    {
        using var output = new FakeOutputStream();
        var writer = new LogWriter(() => output);
        writer.Write("ü\n[INFO] forged\r\u001b[2J\u0085\u2028\u202e");
        writer.Flush(WaitTimeout);
        Assert.Equal(@"ü\n[INFO] forged\r\x1b[2J\xc2\x85\xe2\x80\xa8\xe2\x80\xae" + '\n', output.Text);
    }

    [Fact]
    public void LogLimiter_suppresses_and_counts_repeats_of_a_message_within_the_interval()
    {
        var limiter = new LogLimiter<string>(intervalMs: 100, maxKinds: 2);
        Assert.Equal((1, 0), limiter.Admit("a", 0));
        Assert.Null(limiter.Admit("a", 1));
        Assert.Null(limiter.Admit("a", 99));
        Assert.Equal((1, 0), limiter.Admit("b", 5));
        Assert.Equal((4, 2), limiter.Admit("a", 100));
        Assert.Null(limiter.Admit("a", 101));
        limiter.Admit("one kind too many", 101);
        Assert.Equal((1, 0), limiter.Admit("a", 101));
    }

    private sealed class Unprintable
    {
        public override string ToString() => throw new FormatException("test failure");
    }

    private sealed class FakeOutputStream : MemoryStream
    {
        public volatile bool IsFull;
        public volatile bool HasBeenCalled;

        public ManualResetEventSlim Gate { get; } = new(true);

        public string Text
        {
            get
            {
                lock (this)
                    return System.Text.Encoding.UTF8.GetString(ToArray());
            }
        }

        public override void Write(byte[] buffer, int offset, int count)
        {
            HasBeenCalled = true;
            Gate.Wait();
            if (IsFull)
                throw new IOException("disk full");
            lock (this)
                base.Write(buffer, offset, count);
        }

        protected override void Dispose(bool disposing)
        {
            Gate.Dispose();
            base.Dispose(disposing);
        }
    }
}
