using Firecloud.Actors.Access;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Coordinator;

/// <summary>Checks requests against the size limits and the rights of their sender.</summary>
internal static class RequestValidation
{
    /// <summary>Returns the batch with a validation error attached to each invalid or forbidden request.</summary>
    public static RequestBatch MarkInvalid(RequestBatch batch, Caller caller, SizeLimits limits)
    {
        Request[]? marked = null;
        for (var i = 0; i < batch.Requests.Count; i++)
        {
            var request = batch.Requests[i];
            var denial = caller.GetDenial(request);
            var error = denial
                ?? request.ValidationError
                ?? Validate(request.Key, request.Operation, limits, caller.IsMember)
                ?? request.DecodeCommit()?.ValidateValues(limits);
            if (error is null)
                continue;
            marked ??= [.. batch.Requests];
            marked[i] = request with
            {
                ValidationError = error,
                IsDenied = denial is not null,
                ForbiddenKey = denial is null ? null : caller.FindForbiddenKey(request),
            };
        }
        return marked is null ? batch : batch with { Requests = marked };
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
    private static string? Validate(Key key, Operation operation, SizeLimits limits, bool allowReservedKeys) =>
        allowReservedKeys && key == ConfigurationRecord.Key ? null : limits.ValidateRequest(key, operation, allowReservedKeys);
}
