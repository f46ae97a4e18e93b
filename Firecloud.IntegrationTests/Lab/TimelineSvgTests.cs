using System.Xml.Linq;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Report;
using Firecloud.Lab.Runs;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Checks the SVG timeline of a fault-injection scenario. The labels are rendered only if a font is installed.</summary>
public sealed class TimelineSvgTests
{
    [ConditionalFact(Needs.Fonts)]
    public void Timeline_shows_labels_and_one_bar_per_nonempty_time_bucket()
    {
        const long endUs = 1_000_000;
        AppliedFault[] changes = [new(300_000, 310_000, new Fault(FaultKind.Kill, "kill M") { Nodes = [0] })];
        Sample[] samples =
        [
            new(0, 0, 10_000, null, false),
            new(0, 10_000, 20_000, null, false),
            new(0, 100_000, 110_000, null, false),
            new(0, 400_000, 410_000, "no connection", false),
        ];
        var none = new Dictionary<string, int>();
        var result = new ScenarioResult
        {
            Scenario = "test",
            Description = "a < b",
            Store = "etcd",
            Members = 1,
            Seed = 0,
            TargetMs = 0,
            RecoveryTargetMs = 0,
            AlwaysServed = "",
            Clients =
            [
                new ClientResult
                {
                    Client = "M",
                    Done = 3,
                    LongestGapMs = 0,
                    Errors = none,
                    Unexpected = none,
                },
            ],
            Operations = samples.Length,
            CheckerVerdict = "Ok",
            StallMs = 0,
            Problems = [],
            Timeline = new Timeline(changes, samples, ExpectedAvailability.Compute([1], changes, samples, 0, endUs), endUs),
        };

        var elements = XDocument.Parse(TimelineSvg.Draw(result)).Descendants().ToList();

        var labels = elements.Where(e => e.Name.LocalName == "text").Select(e => e.Value.Trim()).ToHashSet();
        Assert.Superset(new HashSet<string> { "test (etcd 1): a < b", "kill M", "M", "20/s" }, labels);
        Assert.Equal(2, elements.Count(e => (string?)e.Attribute("fill") == "#3A7D44"));
        Assert.Single(elements, e => (string?)e.Attribute("fill") == "#C0392B");
    }
}
