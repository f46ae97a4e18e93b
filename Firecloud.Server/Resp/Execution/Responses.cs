using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Creates the responses that many commands share.</summary>
internal static class Responses
{
    /// <summary>Returns a response that consists of an error.</summary>
    public static ResponseWriter Fail(string error) => writer => writer.Error(error);

    /// <summary>Responds with the error of a request, or calls <paramref name="respond"/> if it has none.</summary>
    public static ResponseWriter RespondTo(RespRequest request, Action<RespWriter, RespRequest> respond) =>
        writer =>
        {
            if (request.Error is { } error)
                writer.Error(error);
            else
                respond(writer, request);
        };

    /// <summary>Responds with the numeric result of an update that is applied unless the value would become too long.</summary>
    public static ResponseWriter RespondWithNumber(CommandCall call, RespRequest update) =>
        writer =>
        {
            if (update.Error is { } error)
                writer.Error(error);
            else if (update.Applied)
                writer.Integer(update.Result.Number);
            else
                writer.Error(ValueTooLong(call));
        };

    /// <summary>Creates a response of 1 if the operation was applied, or 0 if it was not.</summary>
    public static ResponseWriter RespondWithApplied(RespRequest request) =>
        writer =>
        {
            if (request.Failure is { } error)
                writer.Error(error);
            else
                writer.Flag(request.Applied);
        };

    /// <summary>
    /// Returns the error for an update that would exceed the maximum value size. The message starts with the same text as the
    /// Redis error.
    /// </summary>
    public static string ValueTooLong(CommandCall call) =>
        $"ERR string exceeds maximum allowed size: {call.Spec.Name} would make the value longer than {call.Server.Node.Limits.MaxValueBytes} bytes (firecloud.limits.value). The value was not changed.";

    /// <summary>
    /// Returns the error for a read that stopped waiting for processor time, because it timed out or the client closed its side
    /// of the connection.
    /// </summary>
    public static string NoTurn(CommandCall call) =>
        call.Account.ReadsStopped.IsCancellationRequested
            ? $"ERR {call.Spec.Name} was stopped, because the client closed its side of the connection. Keep the connection open "
                + "until the response arrives."
            : $"BUSY {call.Spec.Name} waited for processor time for {call.Server.Node.Settings.RequestTimeoutMs} ms "
                + "(firecloud.request-timeout). Retry with fewer concurrent expensive commands.";

    /// <summary>Returns the error of the first request that was refused or has an unknown outcome, or null.</summary>
    public static string? FirstError(RespRequest[] requests) =>
        requests.Select(r => r.Failure).FirstOrDefault(e => e is not null);
}
