using Xunit;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Asserts upper limits on elapsed time. Only tests in the Latency category may use this class.</summary>
internal static class LatencyAssert
{
    /// <summary>Asserts that an action took less time than a limit, which is multiplied by the time factor.</summary>
    public static void Below(TimeSpan elapsed, double limitMs, string action) =>
        Assert.True(
            elapsed.TotalMilliseconds < limitMs * Polling.TimeFactor,
            $"{action} took {elapsed.TotalMilliseconds:0} ms, but the limit is {limitMs * Polling.TimeFactor:0} ms."
        );
}
