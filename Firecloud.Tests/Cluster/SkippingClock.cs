namespace Firecloud.Tests.Cluster;

/// <summary>A real clock whose monotonic time can jump forward without firing any timer, as it does in a process pause.</summary>
internal sealed class SkippingClock : TimeProvider
{
    private long _skippedTicks;

    public void Skip(TimeSpan time) => Interlocked.Add(ref _skippedTicks, (long)(time.TotalSeconds * TimestampFrequency));

    public override long GetTimestamp() => base.GetTimestamp() + Interlocked.Read(ref _skippedTicks);
}
