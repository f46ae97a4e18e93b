// Each flight of messages from a TLS client waits for a turn. Serving the turns in their order of arrival would complete no
// handshake during a reconnect storm, because each flight would wait until its client is about to give up. The queue therefore
// alternates between two rules:
//
// - For progress, it continues a handshake that has begun, or else begins the newest one, whose client has the most time left.
// - For fairness, it serves the addresses round-robin, so that a flood cannot starve the clients at other addresses.
using System.Net;

namespace Firecloud.Server.Access;

/// <summary>Orders the steps of the TLS handshakes that wait for a thread. This class is thread-safe.</summary>
internal sealed class HandshakeQueue
{
    private readonly List<Turn> _turns = []; // Ordered from oldest to newest. Also the monitor on which the threads wait.
    private readonly HashSet<IPAddress> _servedInRound = [];
    private bool _isFairTurn;

    /// <summary>Waits for a turn. The caller resumes on the queue's thread, and keeps that thread until it next awaits.</summary>
    /// <param name="address">The normalized address of the client.</param>
    /// <param name="hasBegun">True if the handshake has already had a turn.</param>
    /// <param name="cancellationToken">A token that removes the turn from the queue.</param>
    public async Task WaitAsync(IPAddress address, bool hasBegun, CancellationToken cancellationToken)
    {
        var turn = new Turn(address, hasBegun);
        lock (_turns)
        {
            _turns.Add(turn);
            Monitor.Pulse(_turns);
        }
        using var registration = cancellationToken.Register(() => Cancel(turn, cancellationToken));
        await turn.Task.ConfigureAwait(false);
    }

    /// <summary>Runs the next turn on the calling thread, and blocks until there is one.</summary>
    public void RunNext()
    {
        Turn turn;
        lock (_turns)
        {
            while (_turns.Count == 0)
                Monitor.Wait(_turns);
            _isFairTurn = !_isFairTurn;
            turn = _isFairTurn ? SelectForFairness() : SelectForProgress();
            _turns.Remove(turn);
        }
        turn.SetResult();
    }

    private Turn SelectForProgress() => _turns.Find(turn => turn.HasBegun) ?? _turns[^1];

    private Turn SelectForFairness()
    {
        // A round is limited in length, because a steady arrival of new addresses would otherwise prolong it forever.
        var next = _servedInRound.Count < _turns.Count ? _turns.Find(turn => !_servedInRound.Contains(turn.Address)) : null;
        if (next is null)
            _servedInRound.Clear();
        next ??= _turns[0];
        _servedInRound.Add(next.Address);
        return next;
    }

    private void Cancel(Turn turn, CancellationToken cancellationToken)
    {
        lock (_turns)
        {
            if (!_turns.Remove(turn))
                return;
        }
        turn.SetCanceled(cancellationToken);
    }

    private sealed class Turn(IPAddress address, bool hasBegun) : TaskCompletionSource
    {
        public IPAddress Address => address;

        public bool HasBegun => hasBegun;
    }
}
