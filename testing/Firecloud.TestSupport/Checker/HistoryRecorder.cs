// Records a history of operations from clients on any number of threads.
//
// All timestamps come from one atomic counter. Unlike a clock, the counter never returns the same time twice and always reflects
// the real-time order of calls.
//
// Invoke Call before the request is sent and Return after the response has arrived. Any other order causes false violations.
using System.Collections.Concurrent;

namespace Firecloud.TestSupport.Checker;

public sealed class HistoryRecorder
{
    /// <summary>
    /// A handle for an operation in flight. Pass it to <see cref="Return"/> when the response arrives. If no response arrives, do
    /// not call that method.
    /// </summary>
    public sealed class Token
    {
        internal Token(Operation operation) => _operation = operation;

        private Operation _operation;

        internal Operation Operation => Volatile.Read(ref _operation);

        internal void SetGivenUpAt(long time) => Volatile.Write(ref _operation, Operation with { GivenUpAt = time });

        internal void Finish(long time, Response response)
        {
            var pending = Operation;
            var completed = pending with { Return = time, Response = response };
            // A second response is rejected, because it would silently replace the response that the client saw first.
            if (
                pending.Return != Operation.Never
                || !ReferenceEquals(Interlocked.CompareExchange(ref _operation, completed, pending), pending)
            )
            {
                throw new InvalidOperationException($"The operation {Operation} received a second response: {response}");
            }
        }
    }

    private readonly ConcurrentQueue<Token> _tokens = new();
    private long _time;

    /// <summary>Gets the time for which a request with an unknown outcome may still be in transit after its return.</summary>
    public TimeSpan TransitTime { get; init; }

    /// <summary>Returns a timestamp that is later than all recorded events and earlier than all future events.</summary>
    public long Now() => Interlocked.Increment(ref _time);

    /// <summary>
    /// Records the start of an operation. The times and the response in <paramref name="request"/> are ignored.
    /// </summary>
    public Token Call(Operation request)
    {
        ArgumentNullException.ThrowIfNull(request);
        var pending = request with
        {
            Call = Interlocked.Increment(ref _time),
            Return = Operation.Never,
            Response = Response.Unknown,
        };
        var token = new Token(pending);
        _tokens.Enqueue(token);
        return token;
    }

    /// <exception cref="InvalidOperationException">A response was already recorded for this call.</exception>
    public void Return(Token token, Response response)
    {
        ArgumentNullException.ThrowIfNull(token);
        ArgumentNullException.ThrowIfNull(response);
        token.Finish(Interlocked.Increment(ref _time), response);
        if (response.Outcome == Outcome.Unknown && TransitTime > TimeSpan.Zero)
            _ = MarkInTransitAsync(token);
    }

    /// <summary>
    /// Records that a request could still reach the store after its client received an unknown outcome. Do not call this method
    /// concurrently with <see cref="Return"/> for the same token.
    /// </summary>
    /// <param name="token">The operation.</param>
    /// <param name="until">The time from <see cref="Now"/> by which the request had arrived or was lost, if it is known.</param>
    public static void MarkInNetwork(Token token, long until = Operation.Never)
    {
        ArgumentNullException.ThrowIfNull(token);
        token.SetGivenUpAt(until);
    }

    /// <summary>
    /// Returns all recorded operations in call order. Operations that have not returned yet have an unknown outcome.
    /// </summary>
    public IReadOnlyList<Operation> ToHistory() => [.. _tokens.Select(t => t.Operation).OrderBy(o => o.Call)];

    private async Task MarkInTransitAsync(Token token)
    {
        MarkInNetwork(token);
        await Task.Delay(TransitTime);
        MarkInNetwork(token, Now());
    }
}
