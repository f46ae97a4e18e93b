using System.Buffers.Binary;
using System.Diagnostics;
using Akka.Actor;
using Akka.Persistence;
using Akka.Persistence.Journal;

namespace Firecloud.Bench.Applications;

/// <summary>A persistent actor that writes numbered events, and verifies them when it recovers.</summary>
internal sealed class Entity(string id, TaskCompletionSource<long> recovered) : UntypedPersistentActor
{
    private const int EventBytes = 100;

    private readonly int _idHash = id.GetHashCode(StringComparison.Ordinal);
    private TaskCompletionSource<long> _result = recovered;
    private long _events;

    public override string PersistenceId => id;

    protected override void OnRecover(object message)
    {
        if (message is RecoveryCompleted)
            _result.TrySetResult(_events);
        else if (!IsEvent(message, ++_events))
            throw new InvalidDataException($"Event {_events} of {id} is missing or has the wrong content.");
    }

    protected override void OnCommand(object message)
    {
        var write = (Write)message;
        _result = write.Result;
        if (_events >= write.MaxEvents || Stopwatch.GetTimestamp() >= write.EndTimestamp)
        {
            _result.TrySetResult(_events);
            return;
        }
        var events = new object[write.EventsPerWrite];
        for (var i = 0; i < events.Length; i++)
            events[i] = CreateEvent(_events + i + 1, write.Tag);
        var last = _events + events.Length;
        PersistAll(events, _ =>
        {
            if (++_events == last)
                Self.Tell(write);
        });
    }

    protected override void OnRecoveryFailure(Exception reason, object? message = null) => _result.TrySetException(reason);

    protected override void OnPersistFailure(Exception cause, object @event, long sequenceNr) => _result.TrySetException(cause);

    protected override void OnPersistRejected(Exception cause, object @event, long sequenceNr) => _result.TrySetException(cause);

    private bool IsEvent(object message, long number) =>
        message is byte[] { Length: EventBytes } bytes
        && LastSequenceNr == number
        && BinaryPrimitives.ReadInt64LittleEndian(bytes) == number
        && BinaryPrimitives.ReadInt32LittleEndian(bytes.AsSpan(^sizeof(int))) == _idHash;

    private object CreateEvent(long number, string? tag)
    {
        var bytes = new byte[EventBytes];
        Random.Shared.NextBytes(bytes);
        BinaryPrimitives.WriteInt64LittleEndian(bytes, number);
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(^sizeof(int)), _idHash);
        return tag is null ? bytes : new Tagged(bytes, new[] { tag });
    }

    /// <summary>A command that makes the entity repeat atomic writes until it reaches the event limit or the end time.</summary>
    internal sealed record Write(int EventsPerWrite, long MaxEvents, long EndTimestamp, string? Tag)
    {
        /// <summary>Gets the completion source that receives the number of acknowledged events.</summary>
        public TaskCompletionSource<long> Result { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
