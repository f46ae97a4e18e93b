using Firecloud.Actors.Access;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Actors.Coordinator;

/// <summary>Checks requests against the size limits and the rights of their sender.</summary>
internal static class RequestValidation
{
    /// <summary>Returns the batch with a validation error attached to each invalid or forbidden request.</summary>
    public static RequestBatch MarkInvalid(RequestBatch batch, Caller caller, SizeLimits limits)
    {
        return batch.Requests.Any(r => (caller.GetDenial(r) ?? Validate(r.Key, r.Operation, limits, caller.IsMember)) is not null)
            ? batch with
            {
                Requests = [.. batch.Requests.Select(Mark)],
            }
            : batch;

        Request Mark(Request request) =>
            caller.GetDenial(request) is { } denial
                ? request with
                {
                    ValidationError = denial,
                    IsDenied = true,
                }
                : request with
                {
                    ValidationError = request.ValidationError
                        ?? Validate(request.Key, request.Operation, limits, caller.IsMember),
                };
    }

    /// <summary>Returns an error message if the request of a caller on this node is invalid, and otherwise null.</summary>
    public static string? ValidateLocal(PendingRequest pending, SizeLimits limits) =>
        Validate(pending.Key, pending.Operation, limits, allowReservedKeys: true)
        ?? (pending.Operation.ValidationError is { } error ? $"{error} Nothing was written." : null);

    /// <summary>
    /// Validates the key and value sizes. Only members and local callers may use the keys reserved for cluster metadata. The
    /// record that stores the membership has no size limit, because a small limit would block membership changes and restores.
    /// </summary>
    /// <returns>An error message, or null if the request is valid.</returns>
    public static string? Validate(Key key, Operation operation, SizeLimits limits, bool allowReservedKeys) =>
        allowReservedKeys && key == ConfigurationRecord.Key
            ? null
            : limits.ValidateRequest(key, operation, allowReservedKeys)
                ?? (TransactionKeys.IsSlot(key.Span) ? CommitRecord.ValidateValues(operation.Value, limits) : null);
}
