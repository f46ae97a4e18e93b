using Firecloud.Protocol.Model;

namespace Firecloud.Client.Keys;

/// <summary>Builds the protocol operations for the reads and writes of the client.</summary>
internal static class ClientOperations
{
    /// <summary>Reads the value and the expiration of a key.</summary>
    public static readonly Operation Get = Operation.Get with { ReturnsExpiry = true };

    /// <summary>Deletes a key. Unlike an unconditional delete, the operation reports whether the key existed.</summary>
    public static readonly Operation Delete = Operation.FromUpdate(new Update { Change = UpdateChange.Delete });

    /// <summary>Resets the sliding expiration of a key, and reads the value and the new expiration.</summary>
    public static readonly Operation Renew = Operation.FromUpdate(
        new Update
        {
            Change = UpdateChange.Keep,
            Expiry = ExpiryRule.Renew,
            ReturnsNew = true,
        }
    ) with
    {
        ReturnsExpiry = true,
    };

    /// <summary>Creates a put operation with the given expiration. The value is copied.</summary>
    public static Operation CreatePut(StoreValue value, Expiry expiry) => CreatePutWithoutCopy(value.CopyBytes(), expiry);

    /// <summary>Creates an operation that sets the value and the expiration of a key. The array must never change.</summary>
    public static Operation CreatePutWithoutCopy(byte[] value, Expiry expiry) =>
        expiry == Expiry.Keep ? CreateConditional(UpdateCondition.None, value, expiry) : expiry.ApplyTo(Operation.Put(value));

    public static Operation CreateCompareAndSet(EntryVersion expected, StoreValue value, Expiry expiry) =>
        CreateConditional(UpdateCondition.VersionEquals, value.CopyBytes(), expiry) with
        {
            ExpectedVersion = expected.Value,
        };

    public static Operation CreateCompareAndSet(StoreValue expected, StoreValue value, Expiry expiry) =>
        CreateConditional(UpdateCondition.ValueEquals, value.CopyBytes(), expiry) with
        {
            Expected = expected.CopyBytes(),
        };

    public static Operation CreateCompareAndDelete(EntryVersion expected) =>
        CreateConditional(UpdateCondition.VersionEquals, null, default) with
        {
            ExpectedVersion = expected.Value,
        };

    public static Operation CreateCompareAndDelete(StoreValue expected) =>
        CreateConditional(UpdateCondition.ValueEquals, null, default) with
        {
            Expected = expected.CopyBytes(),
        };

    /// <summary>Creates a conditional put, or a delete if the value is null. The array must never change.</summary>
    public static Operation CreateConditional(UpdateCondition condition, byte[]? value, Expiry expiry)
    {
        var update = new Update
        {
            If = condition,
            Change = value is null ? UpdateChange.Delete : UpdateChange.Set,
            Expiry = expiry.Rule,
        };
        return expiry.ApplyTo(Operation.FromUpdate(update, value) with { ReturnsExpiry = true });
    }
}
