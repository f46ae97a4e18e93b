using Firecloud.Client.Connections;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class StartupClockTests
{
    private readonly FakeTimeProvider _time = new();

    [Fact]
    public void Timeout_excludes_local_steps_and_compilation()
    {
        var compilation = TimeSpan.FromSeconds(7);
        var clock = new StartupClock(_time, () => compilation);
        using var waits = clock.GetWaits(TimeSpan.FromSeconds(5)).GetEnumerator();

        Assert.Equal(5, GetRemainingSeconds(0, 0));
        Assert.Equal(5, clock.Exclude(() => GetRemainingSeconds(20, 15)));
        Assert.Equal(4, GetRemainingSeconds(10, 9));
        Assert.Equal(0, GetRemainingSeconds(4, 0));

        int GetRemainingSeconds(int elapsedSeconds, int compilationSeconds)
        {
            _time.Advance(TimeSpan.FromSeconds(elapsedSeconds));
            compilation += TimeSpan.FromSeconds(compilationSeconds);
            return waits.MoveNext() ? waits.Current.Seconds : 0;
        }
    }

    [Fact]
    public void Clock_advances_in_a_process_that_never_stops_compiling()
    {
        var clock = new StartupClock(_time, () => _time.GetUtcNow() - _time.Start);
        var startMs = clock.NowMs;

        _time.Advance(TimeSpan.FromMilliseconds(StartupClock.MaxCompilationMs + 10));

        Assert.Equal(10, clock.NowMs - startMs);
    }
}
