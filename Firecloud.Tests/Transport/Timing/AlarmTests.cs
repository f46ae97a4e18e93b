using Firecloud.Common.Timing;
using Xunit;

namespace Firecloud.Tests.Transport.Timing;

public sealed class AlarmTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Alarm_wakes_at_each_deadline_that_another_thread_sets_and_when_it_is_turned_off(bool usesKernelTimer)
    {
        var alarm = new Alarm(usesKernelTimer ? KernelTimer.TryCreate() : null);
        // If Set failed to wake the waiting thread early, each iteration would take a second, and the loop would exceed this
        // timeout.
        using var timeout = new CancellationTokenSource(UdpSystem.Timeout);
        for (var round = 0; round < 150; round++)
        {
            var deadlineUs = MonotonicClock.NowUs + (((round % 3) - 1) * 1_500);
            var wake = Task.Run(alarm.Wait);
            await Task.Yield();
            alarm.Set(deadlineUs);
            alarm.Set(deadlineUs + 10_000_000);
            var (nowUs, _) = await wake.WaitAsync(timeout.Token);
            Assert.InRange(nowUs, deadlineUs, long.MaxValue);
        }

        var last = Task.Run(alarm.Wait);
        alarm.TurnOff();
        await last.WaitAsync(timeout.Token);
        alarm.Set(0); // After TurnOff, Set must not access the disposed timer.
    }

    [Theory]
    [InlineData(0)]
    [InlineData(20)]
    public async Task KernelTimer_expires_after_the_delay_that_was_set_last(int delayMs)
    {
        using var timer = KernelTimer.TryCreate();
        Assert.Equal(OperatingSystem.IsLinux() && Environment.Is64BitProcess, timer is not null);
        if (timer is null)
            return;
        timer.Start(3_600_000);
        var expired = Task.Run(timer.Wait);
        var startUs = MonotonicClock.NowUs;
        timer.Start(delayMs);
        await expired.WaitAsync(UdpSystem.Timeout);
        Assert.InRange(MonotonicClock.NowUs - startUs, delayMs * 1_000, long.MaxValue);
    }
}
