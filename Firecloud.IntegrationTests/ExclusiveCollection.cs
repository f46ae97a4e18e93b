using Xunit;

namespace Firecloud.IntegrationTests;

/// <summary>Tests that need an otherwise idle machine. They run one at a time, after all parallel tests.</summary>
[CollectionDefinition("Exclusive", DisableParallelization = true)]
public sealed class ExclusiveCollection;
