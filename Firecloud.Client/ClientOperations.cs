using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Builds the protocol operations for the reads and writes of the client.</summary>
internal static class ClientOperations
{
    /// <summary>Reads the value and the expiration of a key.</summary>
    public static readonly Operation Get = Operation.Get with { ReturnsExpiry = true };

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

    /// <summary>Creates an operation that sets the value and the expiration of a key.</summary>
    public static Operation CreatePut(StoreValue value, Expiry expires) =>
        expires.KeepsExisting
            ? CreateConditionalSet(UpdateCondition.None, value, expires)
            : expires.ApplyTo(Operation.Put(value.Bytes ?? []));

    /// <summary>Creates an operation that sets the value and the expiration of a key if a condition holds.</summary>
    public static Operation CreateConditionalSet(UpdateCondition condition, StoreValue value, Expiry expires) =>
        expires.ApplyTo(
            Operation.FromUpdate(
                new Update
                {
                    If = condition,
                    Change = UpdateChange.Set,
                    Expiry = expires.Rule,
                },
                value.Bytes ?? []
            ) with
            {
                ReturnsExpiry = true,
            }
        );
}
