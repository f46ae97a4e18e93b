using Firecloud.Protocol.Safety;

namespace Firecloud.Simulator.Engine;

/// <summary>Makes the simulated stores allow a record whose ballot is higher than the promised ballot.</summary>
internal abstract class CopyWithoutPromise : BallotRules;

/// <summary>
/// Makes <see cref="SimStore"/> omit the index row when recovery or anti-entropy inserts a record. The class overrides no
/// rule, because the production stores maintain the index without consulting the rules.
/// </summary>
internal sealed class CopyWithoutIndexRow : RangeRules;
