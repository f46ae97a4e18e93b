using Xunit;

namespace Firecloud.Tests;

/// <summary>Tests that measure or change the whole process. They run one at a time, after all parallel tests.</summary>
[CollectionDefinition("Exclusive", DisableParallelization = true)]
public sealed class ExclusiveCollection;
