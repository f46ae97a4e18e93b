using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>The epochs in which a receiver may process a message. See "Epoch isolation" in docs/internals/protocol.md.</summary>
internal enum EpochScope
{
    /// <summary>The message is valid in every epoch, and its frame has no epoch field.</summary>
    AnyEpoch,

    /// <summary>The message is valid only in the sender's epoch.</summary>
    SameEpoch,
}

/// <summary>A row of <see cref="MessageTable"/>, which describes one message kind.</summary>
internal abstract class MessageFormat(MessageKind kind, Type type, EpochScope scope, ByteParser<object> read)
{
    public MessageKind Kind => kind;

    public Type Type => type;

    public EpochScope Scope => scope;

    /// <summary>Reads the body of a message.</summary>
    public object Read(ref ByteReader reader) => read(ref reader);

    /// <summary>Writes the body of a message, which must be an instance of <see cref="Type"/>.</summary>
    public abstract void Write(ByteWriter writer, object message);
}

/// <summary>The row for messages of type <typeparamref name="T"/>.</summary>
internal sealed class MessageFormat<T>(MessageKind kind, EpochScope scope, Action<ByteWriter, T> write, ByteParser<T> read)
    : MessageFormat(kind, typeof(T), scope, read)
    where T : class
{
    public override void Write(ByteWriter writer, object message) => write(writer, (T)message);
}
