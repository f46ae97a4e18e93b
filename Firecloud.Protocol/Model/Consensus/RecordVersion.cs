using System.Globalization;

namespace Firecloud.Protocol.Model;

/// <summary>
/// The version of a record. Versions are ordered by ballot, and then by the sequence number that the shard owner assigned.
/// </summary>
/// <param name="Ballot">The ballot under which the version was assigned.</param>
/// <param name="Sequence">
/// A number that increases with every version that the coordinator assigns in any shard. It is 0 only in <see cref="None"/> and
/// in the predecessor of a coordinator's first version.
/// </param>
/// <remarks>
/// The versions of a key only increase, even if the key is deleted and created again. See "Replica state" in
/// docs/internals/protocol.md.
/// </remarks>
internal readonly record struct RecordVersion(Ballot Ballot, ulong Sequence) : IComparable<RecordVersion>
{
    /// <summary>Gets the empty version, which represents a key that has no record.</summary>
    public static RecordVersion None => default;

    /// <summary>
    /// Gets a well-formed placeholder version that never matches the version of a real record. Decoders substitute
    /// it for an invalid version, so that the request can still be forwarded.
    /// </summary>
    internal static RecordVersion Unmatchable => new(new Ballot(1, Ballot.MaxRound, 0, ulong.MaxValue), ulong.MaxValue);

    /// <summary>Gets a value indicating whether this version is <see cref="None"/>.</summary>
    public bool IsNone => Ballot.IsNone;

    /// <summary>Gets the version that immediately precedes this version under the same ballot.</summary>
    internal RecordVersion Predecessor => this with { Sequence = Sequence - 1 };

    /// <inheritdoc/>
    public int CompareTo(RecordVersion other)
    {
        var order = Ballot.CompareTo(other.Ballot);
        return order != 0 ? order : Sequence.CompareTo(other.Sequence);
    }

    /// <summary>Returns true if the left version is older than the right version.</summary>
    public static bool operator <(RecordVersion left, RecordVersion right) => left.CompareTo(right) < 0;

    /// <summary>Returns true if the left version is newer than the right version.</summary>
    public static bool operator >(RecordVersion left, RecordVersion right) => left.CompareTo(right) > 0;

    /// <summary>Returns true if the left version is older than or equal to the right version.</summary>
    public static bool operator <=(RecordVersion left, RecordVersion right) => left.CompareTo(right) <= 0;

    /// <summary>Returns true if the left version is newer than or equal to the right version.</summary>
    public static bool operator >=(RecordVersion left, RecordVersion right) => left.CompareTo(right) >= 0;

    /// <summary>Returns the newer of two versions.</summary>
    public static RecordVersion Max(RecordVersion left, RecordVersion right) => left >= right ? left : right;

    /// <summary>
    /// Returns the version in the format epoch.round.node.boot.sequence, or "none". <see cref="TryParse"/> parses this format.
    /// </summary>
    public override string ToString() => IsNone ? "none" : $"{Ballot}.{Sequence}";

    /// <summary>Returns the version as a string of 58 hexadecimal digits whose ordinal order equals the version order.</summary>
    internal string ToToken() =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{Ballot.Epoch:x8}{Ballot.Round:x16}{Ballot.Node:x2}{Ballot.Boot:x16}{Sequence:x16}"
        );

    /// <summary>
    /// Gets the reason why this version is invalid in every cluster, or null if the version is valid. Unknown members and epochs
    /// are allowed, because the requester may have a newer configuration.
    /// </summary>
    internal string? ValidationError =>
        IsNone ? null
        : Ballot.Node is < 0 or >= Votes.MaxMembers
            ? $"The version {this} refers to member {Ballot.Node}, but member indexes range from 0 to {Votes.MaxMembers - 1}."
        : Ballot.Round > Ballot.MaxRound ? $"The version {this} has round {Ballot.Round}, but the maximum is {Ballot.MaxRound}."
        : null;

    /// <summary>Parses a version in the format that <see cref="ToString"/> returns.</summary>
    /// <param name="text">The text to parse, for example "1.4.0.9f3c.17" or "none".</param>
    /// <param name="version">The parsed version, or <see cref="None"/> if parsing fails.</param>
    /// <returns>True if the text is a valid version.</returns>
    public static bool TryParse(string? text, out RecordVersion version)
    {
        version = None;
        if (text == "none")
            return true;
        // Count the dots first, because splitting a long text of dots allocates many times its size.
        if (text is null || text.AsSpan().Count('.') != 4)
            return false;
        var parts = text.Split('.');
        const NumberStyles digits = NumberStyles.None;
        var culture = CultureInfo.InvariantCulture;
        if (
            text.Contains('\0', StringComparison.Ordinal) // The number parsers accept trailing NUL characters.
            || !uint.TryParse(parts[0], digits, culture, out var epoch)
            || epoch == 0
            || !ulong.TryParse(parts[1], digits, culture, out var round)
            || !int.TryParse(parts[2], digits, culture, out var node)
            || !ulong.TryParse(parts[3], NumberStyles.AllowHexSpecifier, culture, out var boot)
            || !ulong.TryParse(parts[4], digits, culture, out var sequence)
        )
        {
            return false;
        }
        version = new RecordVersion(new Ballot(epoch, round, node, boot), sequence);
        return true;
    }
}
