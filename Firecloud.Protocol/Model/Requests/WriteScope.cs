namespace Firecloud.Protocol.Model;

/// <summary>What a write does to the earlier contents of a key or a part, from the weakest effect to the strongest.</summary>
internal enum WriteEffect : byte
{
    /// <summary>It adds to them, so that two such writes lose nothing in either order.</summary>
    Adds = 1,

    /// <summary>It consumes elements. A delayed addition may follow it, but it must not consume a later one.</summary>
    Takes = 2,

    /// <summary>It may do anything.</summary>
    Unknown = 3,

    /// <summary>It replaces or deletes them, whatever they were.</summary>
    Replaces = 4,
}

/// <summary>A field, a member or the expiration of a key, and what a write does to it.</summary>
/// <param name="Hash">The hash of the name, which is the same on every node.</param>
/// <param name="Effect">The effect on the part.</param>
internal readonly record struct WritePart(uint Hash, WriteEffect Effect);

/// <summary>
/// Describes a write well enough to tell whether it may still run after a later one. See "Overtaken writes" in
/// docs/internals/protocol.md.
/// </summary>
/// <param name="Effect">The effect on the key apart from the listed parts.</param>
/// <param name="Parts">The parts that the write changes, at most <see cref="MaxParts"/>.</param>
internal sealed record WriteScope(WriteEffect Effect, WritePart[] Parts)
{
    public const int MaxParts = 16;

    private const uint ExpiryHash = 0;

    public static WriteScope Adds { get; } = new(WriteEffect.Adds, []);

    public static WriteScope Takes { get; } = new(WriteEffect.Takes, []);

    public static WriteScope Unknown { get; } = new(WriteEffect.Unknown, []);

    public static WriteScope Replaces { get; } = new(WriteEffect.Replaces, []);

    /// <summary>Gets the scope of an unknown write that is atomic with others.</summary>
    public static WriteScope Joint { get; } = Unknown with { IsJoint = true };

    private static WriteScope SetsExpiry { get; } = new(WriteEffect.Adds, [new(ExpiryHash, WriteEffect.Replaces)]);

    private static WriteScope MaySetExpiry { get; } = new(WriteEffect.Adds, [new(ExpiryHash, WriteEffect.Adds)]);

    /// <summary>
    /// Gets a value indicating whether the write is atomic with those of other keys or parts, which would be lost along with it.
    /// </summary>
    public bool IsJoint { get; init; }

    /// <summary>Returns the shared scope without parts that has an effect.</summary>
    public static WriteScope Of(WriteEffect effect) =>
        effect switch
        {
            WriteEffect.Adds => Adds,
            WriteEffect.Takes => Takes,
            WriteEffect.Replaces => Replaces,
            _ => Unknown,
        };

    /// <summary>Returns the scope of an operation on a whole key.</summary>
    public static WriteScope Of(Operation operation) =>
        operation switch
        {
            { Kind: OperationKind.Put or OperationKind.Delete, Restore: null } => Replaces,
            { Kind: OperationKind.Increment } => Adds,
            { Step: not null } => Joint,
            { Update: { If: UpdateCondition.None, Change: UpdateChange.Delete } } => Replaces,
            { Update: { If: UpdateCondition.None, Change: UpdateChange.Append or UpdateChange.AddDecimal } } => Adds,
            { Update: { Change: UpdateChange.Keep, Expiry: ExpiryRule.None } } => SetsExpiry,
            { Update: { Change: UpdateChange.Keep, ExpiryIf: ExpiryConditions.None }, ExpiresFromNow: true } => SetsExpiry,
            { Update.Change: UpdateChange.Keep, ExpiresFromNow: true } => MaySetExpiry,
            _ => Unknown,
        };

    /// <summary>Returns the scope of this write within a transaction.</summary>
    /// <remarks>A transaction that counts and sets the expiration must not stop the others that do the same.</remarks>
    public WriteScope InTransaction() => (ReferenceEquals(this, SetsExpiry) ? MaySetExpiry : this) with { IsJoint = true };

    /// <summary>Returns the scope of this write and another one of the same key.</summary>
    public WriteScope Merge(WriteScope other)
    {
        var hasParts = !other.Parts.AsSpan().ContainsAnyExcept(Parts);
        if (other.Effect <= Effect && (IsJoint || !other.IsJoint) && hasParts)
            return this;
        var effect = other.Effect > Effect ? other.Effect : Effect;
        WritePart[] parts = [.. Parts.Union(other.Parts)];
        return parts.Length <= MaxParts
            ? new WriteScope(effect, parts) { IsJoint = IsJoint || other.IsJoint }
            : new WriteScope(effect > WriteEffect.Unknown ? effect : WriteEffect.Unknown, []) { IsJoint = true };
    }
}
