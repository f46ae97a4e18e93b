using Xunit;
using Xunit.Abstractions;

namespace Firecloud.TestSupport;

/// <summary>Starts the slowest test classes first, so that no core is idle at the end of a run.</summary>
public sealed class SlowestFirstOrderer : ITestCollectionOrderer
{
    private static readonly string[] Slowest = [".ModelCheckerTests", ".PackagedSampleTests", ".NativeTests", ".ImageTests"];

    public IEnumerable<ITestCollection> OrderTestCollections(IEnumerable<ITestCollection> testCollections) =>
        testCollections.OrderByDescending(c => Slowest.Any(name => c.DisplayName.EndsWith(name, StringComparison.Ordinal)));
}
