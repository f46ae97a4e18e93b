// Serializes sending to one peer. Any thread can request a send, and one thread at a time builds and sends datagrams until no
// data is left. Writers only queue a work item, so that a burst of messages is packed into few datagrams.
using Akka.Dispatch;

namespace Firecloud.Common.Dispatching;

/// <param name="sendBatch">
/// The function that sends up to the given number of datagrams and returns true if nothing is left to send.
/// </param>
/// <param name="onError">The handler for exceptions thrown while sending.</param>
/// <param name="workers">The threads that send on behalf of a caller.</param>
internal sealed class SendPump(Func<int, bool> sendBatch, Action<Exception> onError, Workers workers) : IRunnable
{
    /// <summary>The maximum number of datagrams that a calling thread sends inline before a worker takes over.</summary>
    private const int MaxInlineDatagrams = 16;

    private const int Idle = 0;

    // In this state, a work item is queued to send the data. Another thread may still send the data itself before
    // the work item runs.
    private const int Scheduled = 1;
    private const int Running = 2;
    private const int RunningAndRequested = 3; // A thread is sending, and another request has arrived in the meantime.

    private int _state;

    /// <summary>Requests that all pending data be sent. This method is thread-safe.</summary>
    /// <param name="inline">
    /// True to send on the calling thread, or false to send on a worker thread. If another thread is already sending, that thread
    /// sends the data.
    /// </param>
    public void Request(bool inline)
    {
        if (!inline || !InlineWorkQueue.TryDefer(this))
            RequestNow(inline);
    }

    /// <summary>
    /// Requests that all pending data be sent, without deferring the send to the end of the receive loop iteration.
    /// </summary>
    public void RequestNow(bool inline)
    {
        while (true)
        {
            var state = Volatile.Read(ref _state);
            switch (state)
            {
                case RunningAndRequested:
                case Scheduled when !inline:
                    return;
                case Running:
                    if (Interlocked.CompareExchange(ref _state, RunningAndRequested, Running) == Running)
                        return;
                    break;
                // Send on the calling thread even if a work item is already queued, so that a busy thread pool cannot delay
                // acknowledgements and keep-alives.
                default:
                    var next = inline ? Running : Scheduled;
                    if (Interlocked.CompareExchange(ref _state, next, state) != state)
                        break;
                    if (inline)
                        Run(MaxInlineDatagrams);
                    else if (!InlineWorkQueue.TryAddOnWorker(this))
                        workers.Queue(this);
                    return;
            }
        }
    }

    /// <summary>
    /// Sends the pending data on a worker thread. Does nothing if another thread has already taken over the send.
    /// </summary>
    public void Execute()
    {
        if (Interlocked.CompareExchange(ref _state, Running, Scheduled) == Scheduled)
            Run(int.MaxValue);
    }

    /// <inheritdoc/>
    void IRunnable.Run() => Execute();

    // Sends pending datagrams. The caller must have set _state to Running, so that no other thread sends concurrently.
    private void Run(int limit)
    {
        try
        {
            do
            {
                Volatile.Write(ref _state, Running);
                if (sendBatch(limit))
                    continue;
                Volatile.Write(ref _state, Scheduled);
                workers.Queue(this);
                return;
            } while (Interlocked.CompareExchange(ref _state, Idle, Running) != Running);
        }
        catch (Exception e)
        {
            Volatile.Write(ref _state, Idle);
            onError(e);
        }
    }
}
