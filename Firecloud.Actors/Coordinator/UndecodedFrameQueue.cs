// Limits the number of client bytes that the coordinator processes between two flushes. Without a limit, a burst from one client
// could keep the coordinator busy for minutes and delay the responses from other members.
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Protocol.Fairness;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Queues client frames until the coordinator can process them, and shares throughput fairly among users and then among each
/// user's clients. The frames of each client keep their order. This type is not thread-safe.
/// </summary>
/// <remarks>A queued frame remains charged to <see cref="ClientBacklogs"/> until the caller releases it.</remarks>
/// <param name="maxBytesPerFlush">
/// The number of frame bytes to process between two flushes. At least one frame is always processed.
/// </param>
internal sealed class UndecodedFrameQueue(int maxBytesPerFlush)
{
    // The minimum number of bytes charged per frame, because even a tiny frame takes memory and processing time.
    private const int MinFrameCost = 256;

    private readonly FairQueue<(Frame Frame, IActorRef Sender, Caller Caller)> _frames = new();
    private readonly Dictionary<(string?, Address), (Flow Flow, Frame LastFrame)> _waitingClients = [];
    private long _remainingBudgetBytes = maxBytesPerFlush;

    public bool IsEmpty => _frames.Count == 0;

    /// <summary>Admits a client frame for immediate processing if nothing is queued and the byte budget is not used up.</summary>
    /// <returns>True if the caller must process the frame now; false if the frame was queued.</returns>
    public bool AdmitOrEnqueue(Frame frame, IActorRef sender, Caller caller)
    {
        if (IsEmpty && _remainingBudgetBytes > 0)
        {
            _remainingBudgetBytes -= frame.Bytes.Length;
            return true;
        }
        Enqueue(frame, sender, caller);
        return false;
    }

    /// <summary>
    /// Resets the number of bytes of client requests that may be dequeued. The coordinator calls this method after it has
    /// processed the other messages in its mailbox.
    /// </summary>
    public void OnFlush() => _remainingBudgetBytes = maxBytesPerFlush;

    /// <summary>Dequeues the next frame in fair order, unless the queue is empty or the byte budget is used up.</summary>
    public bool TryDequeue(out (Frame Frame, IActorRef Sender, Caller Caller) next)
    {
        next = default;
        if (_remainingBudgetBytes <= 0 || !_frames.TryDequeue(out next))
            return false;
        var (frame, sender, caller) = next;
        _remainingBudgetBytes -= frame.Bytes.Length;
        var client = (caller.Requester.Principal, sender.Path.Address);
        if (ReferenceEquals(_waitingClients[client].LastFrame, frame))
            _waitingClients.Remove(client);
        return true;
    }

    private void Enqueue(Frame frame, IActorRef sender, Caller caller)
    {
        var client = (caller.Requester.Principal, sender.Path.Address);
        var flow = _waitingClients.GetValueOrDefault(client).Flow ?? new Flow(client.Principal ?? "");
        var copy = frame.MoveToCopy();
        _frames.Enqueue(flow, (copy, sender, caller), Math.Max(MinFrameCost, copy.Bytes.Length));
        _waitingClients[client] = (flow, copy);
    }
}
