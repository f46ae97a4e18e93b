using Firecloud.Client;

namespace Firecloud.TestSupport.Checker;

/// <summary>Converts the versions that the client library returns for use in a history.</summary>
internal static class EntryVersionExtensions
{
    /// <summary>Returns the version as the checker represents it, or null for <see cref="EntryVersion.None"/>.</summary>
    public static HistoryVersion? ToHistoryVersion(this EntryVersion version) =>
        version.Value is { IsNone: false, Ballot: var ballot, Sequence: var sequence }
            ? new HistoryVersion(ballot.Epoch, ballot.Round, (ulong)ballot.Node, ballot.Boot, sequence)
            : null;
}
