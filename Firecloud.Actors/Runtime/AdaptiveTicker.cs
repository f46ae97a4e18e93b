using Akka.Actor;
using Firecloud.Protocol.Messages;

namespace Firecloud.Actors.Runtime;

/// <summary>
/// Sends periodic ticks to an actor. An idle actor receives ticks less often, because every tick wakes a thread.
/// </summary>
/// <param name="timers">The timer scheduler of the actor that receives the ticks.</param>
/// <param name="busyIntervalMs">The tick interval while the actor is busy, in milliseconds.</param>
/// <param name="idleIntervalMs">The tick interval while the actor is idle, in milliseconds.</param>
internal sealed class AdaptiveTicker(ITimerScheduler timers, int busyIntervalMs, int idleIntervalMs)
{
    private bool? _isBusy;

    /// <summary>Gets or sets a value indicating whether the shorter tick interval is used.</summary>
    public bool IsBusy
    {
        get => _isBusy == true;
        set
        {
            if (value == _isBusy)
                return;
            _isBusy = value;
            var interval = TimeSpan.FromMilliseconds(value ? busyIntervalMs : Math.Max(busyIntervalMs, idleIntervalMs));
            timers.StartPeriodicTimer(Tick.Instance, Tick.Instance, interval, interval);
        }
    }
}
