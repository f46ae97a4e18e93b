using System.Numerics;

namespace Firecloud.Protocol.Model;

/// <summary>Specifies how much of a <see cref="ReserveBudget"/> a write may use, in ascending order.</summary>
internal enum ReserveTier
{
    /// <summary>A write that does not shrink the live data, such as a delivery to a consumer or a new expiration.</summary>
    Growth,

    /// <summary>A small value that marks a cache entry or a tag as removed.</summary>
    Invalidation,

    /// <summary>The acquisition of a named lock.</summary>
    NamedLock,

    /// <summary>A write that stores a value in order to shrink the live data, such as a pop.</summary>
    Removal,

    /// <summary>A write that stores no value, such as the lock of a transaction.</summary>
    Bookkeeping,
}

/// <summary>The part of its reserve that a full store offers for further writes. The default value offers nothing.</summary>
/// <param name="ValueBytes">
/// The bytes that remain for writes that store values. Initially, this is two thirds of <paramref name="TotalBytes"/>.
/// </param>
/// <param name="TotalBytes">The bytes that remain for all writes, including the locks and commit slots that deletes need.</param>
internal readonly record struct ReserveBudget(long ValueBytes, long TotalBytes)
{
    // A smaller budget would admit writes so slowly that they time out.
    private const long MinBytes = 256 << 10;

    // The tier limits are derived from TotalBytes minus ValueBytes, so coarser rounding would distort them.
    private const int SignificantBits = 6;

    /// <summary>Gets the budget of a store that is not full.</summary>
    public static ReserveBudget Unlimited { get; } = new(long.MaxValue, long.MaxValue);

    /// <summary>Gets the budget of a store that cannot write.</summary>
    public static ReserveBudget ReadOnly { get; } = new() { IsReadOnly = true };

    /// <summary>Gets the budgets of a cluster without a full store, indexed by member.</summary>
    public static IReadOnlyList<ReserveBudget> AllUnlimited { get; } = [.. Enumerable.Repeat(Unlimited, Votes.MaxMembers)];

    /// <summary>Gets a value indicating whether the store has no space even for a promise or a tombstone.</summary>
    public bool IsReadOnly { get; init; }

    public bool IsSpent => TotalBytes == 0;

    /// <summary>Creates a budget with rounded sizes, so that it rarely changes.</summary>
    public static ReserveBudget RoundDown(long valueBytes, long totalBytes) => new(RoundDown(valueBytes), RoundDown(totalBytes));

    /// <summary>Returns the bytes that remain for the writes of a tier.</summary>
    public long GetBytes(ReserveTier tier) =>
        tier switch
        {
            ReserveTier.Growth => GetValueBytes(withheldEighths: 4),
            ReserveTier.Invalidation => GetValueBytes(withheldEighths: 3),
            ReserveTier.NamedLock => GetValueBytes(withheldEighths: 2),
            ReserveTier.Removal => ValueBytes,
            _ => TotalBytes,
        };

    private static long RoundDown(long bytes)
    {
        if (bytes < MinBytes)
            return 0;
        var droppedBits = BitOperations.Log2((ulong)bytes) + 1 - SignificantBits;
        return bytes >> droppedBits << droppedBits;
    }

    // Returns the value budget minus the given number of eighths of its initial size.
    private long GetValueBytes(int withheldEighths)
    {
        var withheldBytes = (TotalBytes - ValueBytes) / 4 * withheldEighths;
        var bytes = ValueBytes - withheldBytes;
        return withheldBytes > 0 && bytes < MinBytes ? 0 : bytes;
    }
}
