using Xunit;

namespace Firecloud.TestSupport;

/// <summary>Tests that measure time or process-wide state. They run one at a time, after all parallel tests.</summary>
[CollectionDefinition("Exclusive", DisableParallelization = true)]
public sealed class ExclusiveCollection;
