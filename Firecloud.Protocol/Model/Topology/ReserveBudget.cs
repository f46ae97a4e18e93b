using System.Numerics;

namespace Firecloud.Protocol.Model;

/// <summary>The part of its reserve that a full store offers for further writes. The default value offers nothing.</summary>
/// <param name="ValueBytes">The bytes that remain for writes that store values, such as pops and new expiration times.</param>
/// <param name="TotalBytes">The bytes that remain for all writes, including the locks and commit slots that deletes need.</param>
internal readonly record struct ReserveBudget(long ValueBytes, long TotalBytes)
{
    // A smaller budget would admit writes so slowly that they time out.
    private const long MinBytes = 256 << 10;

    /// <summary>Gets the budget of a store that is not full.</summary>
    public static ReserveBudget Unlimited { get; } = new(long.MaxValue, long.MaxValue);

    /// <summary>Gets the budget of a store that cannot write.</summary>
    public static ReserveBudget ReadOnly { get; } = new() { IsReadOnly = true };

    /// <summary>Gets the budgets of a cluster without a full store, indexed by member.</summary>
    public static IReadOnlyList<ReserveBudget> AllUnlimited { get; } = [.. Enumerable.Repeat(Unlimited, Votes.MaxMembers)];

    /// <summary>Gets a value indicating whether the store has no space even for a promise or a tombstone.</summary>
    public bool IsReadOnly { get; init; }

    public bool IsSpent => TotalBytes == 0;

    /// <summary>Creates a budget whose sizes are 0 or powers of two, so that it rarely changes.</summary>
    public static ReserveBudget RoundDown(long valueBytes, long totalBytes) => new(RoundDown(valueBytes), RoundDown(totalBytes));

    private static long RoundDown(long bytes) => bytes < MinBytes ? 0 : 1L << BitOperations.Log2((ulong)bytes);
}
