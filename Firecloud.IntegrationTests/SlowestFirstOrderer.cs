using Xunit;
using Xunit.Abstractions;

[assembly: TestCollectionOrderer("Firecloud.IntegrationTests.SlowestFirstOrderer", "Firecloud.IntegrationTests")]

namespace Firecloud.IntegrationTests;

/// <summary>Starts the test classes that compile programs first, so that no core is idle at the end of a run.</summary>
public sealed class SlowestFirstOrderer : ITestCollectionOrderer
{
    private static readonly string[] Slowest = [nameof(Docs.SampleOutsideTests), nameof(Native.NativeTests)];

    public IEnumerable<ITestCollection> OrderTestCollections(IEnumerable<ITestCollection> testCollections) =>
        testCollections.OrderByDescending(c => Slowest.Any(name => c.DisplayName.EndsWith(name, StringComparison.Ordinal)));
}
