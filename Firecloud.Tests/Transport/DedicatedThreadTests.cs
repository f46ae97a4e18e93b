using System.Threading.Channels;
using Firecloud.Common.Dispatching;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class DedicatedThreadTests
{
    [Fact]
    public async Task Timers_fire_on_the_thread_in_the_order_of_their_last_due_time_unless_they_are_disposed()
    {
        var timers = new DedicatedThread("test").Timers;
        var fired = Channel.CreateUnbounded<string>();
        // The timers are set up by a callback, so that none of them can fire in between.
        timers.CreateTimer(_ => SetUp(), null, TimeSpan.Zero, Timeout.InfiniteTimeSpan);

        Assert.Equal(["advanced on test", "last on test"], await fired.Reader.ReadAllAsync().Take(2).ToListAsync());

        void SetUp()
        {
            Start("disposed", 0).Dispose();
            Start("postponed", 0).Change(TimeSpan.FromMinutes(10), Timeout.InfiniteTimeSpan);
            Start("advanced", 600_000).Change(TimeSpan.FromMilliseconds(10), Timeout.InfiniteTimeSpan);
            Start("last", 20);
        }

        ITimer Start(string name, int dueMs) =>
            timers.CreateTimer(
                _ => fired.Writer.TryWrite($"{name} on {Thread.CurrentThread.Name}"),
                null,
                TimeSpan.FromMilliseconds(dueMs),
                Timeout.InfiniteTimeSpan
            );
    }
}
