using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Watches;

/// <summary>Issues the resume tokens of one watch, and detects when the application's latest token is outdated.</summary>
/// <param name="watch">The watched key or prefix.</param>
/// <param name="coverage">The positions up to which the watch has delivered the changes.</param>
internal sealed class ResumeTokens(WatchRequest watch, WatchCoverage coverage)
{
    // The number of log entries by which the application's token may lag. A member always retains four times as many.
    private const int MaxLag = 1000;

    private CellToken[] _issued = [];

    /// <summary>
    /// Gets the token of gap events and of the events that list existing keys. Resuming from this token always produces a gap
    /// event, so a caller that was interrupted during the listing cannot silently miss keys.
    /// </summary>
    public string Gap => field ??= WatchTokens.Format(watch, []);

    /// <summary>Gets a value indicating whether a new token would remain usable much longer than the last issued one.</summary>
    public bool IsOutdated => coverage.CreateResumeToken() is { } parts && !Array.TrueForAll(parts, IsIssued);

    /// <summary>Returns the token for the events delivered so far, or null if there is none.</summary>
    public string? Issue()
    {
        if (coverage.CreateResumeToken() is not { } parts)
            return null;
        _issued = parts;
        return WatchTokens.Format(watch, parts);
    }

    private bool IsIssued(CellToken current)
    {
        var issued = Array.Find(_issued, part => part.Cell == current.Cell).Token?.Positions ?? [];
        return current.Token.Positions.All(now => issued.Any(then => then.LogId == now.LogId && now.Next - then.Next < MaxLag));
    }
}
