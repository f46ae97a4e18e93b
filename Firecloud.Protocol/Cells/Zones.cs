namespace Firecloud.Protocol.Cells;

/// <summary>Checks that a cell survives the loss of any one failure zone.</summary>
internal static class Zones
{
    public const string NameRule = "Use at most 63 letters, digits, hyphens, underscores and dots.";
    public const string Remedy = "Spread the members over at least three zones, and keep the master alone in its zone.";

    /// <summary>Returns true if a text is a valid name of a zone, or is empty.</summary>
    public static bool IsValidName(string name) =>
        name.Length <= 63 && name.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.');

    /// <summary>
    /// Returns a zone whose loss would leave the other members without a quorum, or null if there is none. A member without a
    /// configured zone counts as a zone of its own.
    /// </summary>
    public static string? FindCriticalZone(IReadOnlyList<(string? Zone, int Votes)> members)
    {
        var total = members.Sum(member => member.Votes);
        return members
            .Where(member => member.Zone is not null)
            .GroupBy(member => member.Zone, StringComparer.Ordinal)
            .FirstOrDefault(zone => 2 * zone.Sum(member => member.Votes) >= total)
            ?.Key;
    }
}
