namespace Firecloud.Actors.Coordinator;

/// <summary>Decides whether a node is overloaded, which means that requests keep queuing behind its in-flight limit.</summary>
internal sealed class OverloadDetector
{
    // How long requests must queue before the node counts as overloaded. A member's failure also causes queuing, but is detected
    // sooner than this.
    private const int MinBacklogMs = 100;
    private const int HoldMs = 2000;

    private long? _backlogSinceMs;
    private long _overloadedUntilMs = long.MinValue;

    /// <summary>Records whether requests are waiting, and returns true if the node counts as overloaded.</summary>
    public bool Update(bool hasBacklog, long nowMs)
    {
        _backlogSinceMs = hasBacklog ? _backlogSinceMs ?? nowMs : null;
        if (nowMs - _backlogSinceMs >= MinBacklogMs)
            _overloadedUntilMs = nowMs + HoldMs;
        return nowMs < _overloadedUntilMs;
    }
}
