using Firecloud.Common.Settings;
using Xunit;

namespace Firecloud.Tests.Settings;

public sealed class QuantitiesTests
{
    [Theory]
    [InlineData("512", 512L)]
    [InlineData("1gb", 1_000_000_000L)]
    [InlineData("1 GB", 1_000_000_000L)]
    [InlineData("512 KB", 512_000L)]
    [InlineData("1.5 GiB", 3L << 29)]
    [InlineData("64Mi", 64L << 20)]
    [InlineData("2g", 2L << 30)]
    [InlineData("1,5 GiB", null)]
    [InlineData("1.024", null)]
    [InlineData("10%", null)]
    [InlineData("9999999999 TiB", null)]
    public void ParseBytes_returns_the_size_or_rejects_a_doubtful_text(string text, long? bytes) =>
        Assert.Equal(bytes, Quantities.ParseBytes(text));

    [Theory]
    [InlineData("0", 0L)]
    [InlineData("10min", 600_000L)]
    [InlineData("10 m", 600_000L)]
    [InlineData("1.5 Seconds", 1500L)]
    [InlineData("2d", 172_800_000L)]
    [InlineData("300", null)]
    [InlineData("10.000 ms", null)]
    [InlineData("500 us", null)]
    [InlineData("1 month", null)]
    [InlineData("9999999999999 d", null)]
    public void ParseDuration_returns_the_duration_or_rejects_a_doubtful_text(string text, long? milliseconds) =>
        Assert.Equal(milliseconds, (long?)Quantities.ParseDuration(text)?.TotalMilliseconds);
}
