namespace Firecloud.Protocol.Messages;

/// <summary>Reports that a member's store has no space left for caches. The report repeats until there is space.</summary>
/// <param name="From">The index of the member.</param>
internal sealed record CachesFull(int From)
{
    /// <summary>The first protocol version that has this message.</summary>
    public const byte FirstVersion = 10;
}
