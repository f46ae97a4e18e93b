using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes the transaction-specific fields of an operation, which follow its kind, flags and value.
/// </summary>
internal static class TransactionCodec
{
    public static void Write(ByteWriter writer, Operation operation)
    {
        switch (operation.Kind, operation.Step)
        {
            case (OperationKind.Check, _):
                writer.WriteVersion(((CheckOperation)operation).ReadVersion);
                break;
            case (OperationKind.Finish, { } finish):
                finish.Id.Write(writer);
                writer.WriteByte(finish.Writes ? (byte)1 : (byte)0);
                writer.WriteExpiry(operation.ExpiresAt, finish.LeaseMs);
                break;
            case (_, var read):
                writer.WriteSigned(read!.WaitPriority);
                read.Lock?.Write(writer);
                break;
        }
    }

    public static Operation Read(
        ref ByteReader reader,
        OperationKind kind,
        bool isSpeculative,
        byte[]? value,
        out string? validationError
    )
    {
        var operation = kind switch
        {
            OperationKind.Finish => ReadFinish(ref reader, value),
            OperationKind.Peek => TransactionStep.CreatePeek(reader.ReadSigned(), isSpeculative),
            _ => TransactionStep.CreateLock(
                waitPriority: reader.ReadSigned(),
                transactionLock: TransactionLock.Read(ref reader),
                isSpeculative: isSpeculative
            ),
        };
        validationError = operation.ValidationError;
        return operation;
    }

    public static Operation ReadCheck(ref ByteReader reader, bool settlesKey) =>
        new CheckOperation(reader.TryReadVersion(out var version) ? version : default, settlesKey);

    private static Operation ReadFinish(ref ByteReader reader, byte[]? value)
    {
        var id = TransactionId.Read(ref reader);
        var writes = reader.ReadFlags(1) != 0;
        var expiresAt = reader.ReadExpiry(out var leaseMs);
        var write = writes ? new TransactionWrite(default, default, value, ValueKind.String, expiresAt, leaseMs) : null;
        return TransactionStep.CreateFinish(id, write);
    }
}
