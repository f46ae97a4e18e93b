using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.Tests.Checker;

public sealed class WatchCheckerTests
{
    // In this history, key k is set to 1, then set to 2, then deleted. A write of 3 to k is refused. Key m is set to 4 and is the
    // only key that exists at the end.
    private static readonly Operation[] History =
    [
        Operation.Put(0, "k", "1").At(10, 20, Response.Written(HistoryVersion.Of(1))),
        Operation.Put(0, "k", "2").At(30, 40, Response.Written(HistoryVersion.Of(2))),
        Operation.Put(0, "k", "3").At(50, 60, Response.Refused),
        Operation.Delete(0, "k").At(70, 80, Response.Written()),
        Operation.Put(1, "m", "4").At(1, 2, Response.Written(HistoryVersion.Of(4))),
    ];

    [Theory]
    [InlineData("k1 k2 k- m4", null)]
    [InlineData("k- k2 k2 m4 k-", null)]
    [InlineData("k1 gap m4", null)]
    [InlineData("k1 m4", "missed")]
    [InlineData("k1 k-", "missed")]
    [InlineData("m4 gap", "missed")]
    [InlineData("k3 k- m4", "not chosen")]
    [InlineData("k2 m4 gap m4", "not chosen", 21)]
    [InlineData("k2 k1 k- m4", "order")]
    [InlineData("k2 k- k2 k- m4", "order")]
    [InlineData("k1 k- m4", "order", 21)]
    public void WatchChecker_reports_only_the_expected_violation_for_each_event_sequence(
        string events,
        string? expectedViolation,
        int startTime = 100
    )
    {
        var notifications = events
            .Split(' ')
            .Select(
                (text, i) =>
                    text switch
                    {
                        "gap" => new WatchObservation(startTime + i, null),
                        [_, '-'] => new WatchObservation(startTime + i, text[..1]),
                        _ => new WatchObservation(startTime + i, text[..1], text[1..], HistoryVersion.Of((ulong)(text[1] - '0'))),
                    }
            );
        var violations = WatchChecker.Check(History, [.. notifications], new Dictionary<string, string> { ["m"] = "4" });
        Assert.Equal(expectedViolation, violations.SingleOrDefault()?.Split(':')[0]);
    }
}
