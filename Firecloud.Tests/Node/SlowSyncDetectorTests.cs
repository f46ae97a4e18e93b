using Firecloud.Actors.Replica;
using Xunit;

namespace Firecloud.Tests.Node;

public class SlowSyncDetectorTests
{
    private readonly SlowSyncDetector _detector = new();

    [Fact]
    public void Detector_does_not_warn_about_a_sync_below_the_threshold() =>
        Assert.Null(_detector.RecordSync(SlowSyncDetector.SlowThresholdMs - 1, 0));

    [Fact]
    public void Detector_warns_immediately_about_the_first_slow_sync()
    {
        var warning = _detector.RecordSync(SlowSyncDetector.SlowThresholdMs, 0);
        Assert.Contains("1 syncs", warning, StringComparison.Ordinal);
        Assert.Contains("the longest took 100 ms", warning, StringComparison.Ordinal);
    }

    [Fact]
    public void SlowSyncDetector_combines_the_slow_disk_syncs_of_one_interval_into_one_warning()
    {
        Assert.NotNull(_detector.RecordSync(150, 1_000));
        Assert.Null(_detector.RecordSync(300, 1_001));
        Assert.Null(_detector.RecordSync(120, 1_000 + SlowSyncDetector.WarningIntervalMs - 1));
        var warning = _detector.RecordSync(110, 1_000 + SlowSyncDetector.WarningIntervalMs);
        Assert.Contains("3 syncs", warning, StringComparison.Ordinal);
        Assert.Contains("the longest took 300 ms", warning, StringComparison.Ordinal);
    }

    [Fact]
    public void SlowSyncDetector_resets_its_statistics_after_a_warning()
    {
        Assert.NotNull(_detector.RecordSync(500, 0));
        var warning = _detector.RecordSync(101, 2 * SlowSyncDetector.WarningIntervalMs);
        Assert.Contains("1 syncs", warning, StringComparison.Ordinal);
        Assert.Contains("the longest took 101 ms", warning, StringComparison.Ordinal);
    }
}
