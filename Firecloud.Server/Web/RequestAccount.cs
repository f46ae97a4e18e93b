using Firecloud.Client;
using Firecloud.Protocol.Fairness;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Web;

/// <summary>Charges the memory and the store requests of one authorized HTTP request to its user.</summary>
internal sealed class RequestAccount
{
    // A stored byte is held once as it is, up to six times as escaped JSON text, and 4/3 times as Base64.
    private const int ResponseBytesPerStoredByte = 9;

    // A body is held in the receive buffer, as the value, and as the node's copy of the value.
    private const int BodyCopies = 3;

    private readonly HttpMemory _memory;
    private readonly CancellationToken _aborted;
    private long _bytes;

    private RequestAccount(HttpMemory memory, Flow flow, CancellationToken aborted) =>
        (_memory, Flow, _aborted) = (memory, flow, aborted);

    /// <summary>Gets the flow for the request's store operations. The flow is closed when the request is aborted.</summary>
    public Flow Flow { get; }

    /// <summary>Returns the account of an authorized request.</summary>
    public static RequestAccount Of(HttpContext context) => context.Features.GetRequiredFeature<RequestAccount>();

    /// <summary>Runs a request with an account. This middleware must follow <see cref="WebAccess"/>.</summary>
    public static async Task RunAsync(HttpContext context, RequestDelegate next, HttpConnections connections, HttpMemory memory)
    {
        var (user, connection) = (WebAccess.GetUser(context), context.Features.GetRequiredFeature<HttpConnection>());
        var account = new RequestAccount(memory, new Flow(user.Name), context.RequestAborted);
        context.Features.Set(account);
        await using var registration = context.RequestAborted.Register(account.Flow.Close);
        connections.RecordUse(connection, user, isBusy: true);
        try
        {
            if (await account.TryReserveBodyAsync(context))
                await next(context);
        }
        catch (FirecloudRefusedException e) when (!context.Response.HasStarted)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status503ServiceUnavailable, e.Message);
        }
        finally
        {
            account.ReduceTo(0);
            connections.RecordUse(connection, user, isBusy: false);
        }
    }

    /// <summary>Returns a view of the node's client that charges its operations on keys to this account.</summary>
    public FirecloudClient CreateView(FirecloudClient client) => new(client, client.OperationTimeout, Flow);

    /// <summary>Waits for the memory that a response needs for stored keys and values of the given size, in bytes.</summary>
    /// <exception cref="FirecloudRefusedException">The user's other requests did not release enough memory in time.</exception>
    public Task ReserveResponseAsync(long storedBytes) => ReserveAsync(storedBytes * ResponseBytesPerStoredByte);

    /// <summary>Releases the reserved memory that exceeds the given number of bytes.</summary>
    public void ReduceTo(long bytes)
    {
        var excessBytes = Math.Max(0, _bytes - bytes);
        _bytes -= excessBytes;
        _memory.Release(Flow.Principal, excessBytes);
    }

    private async Task ReserveAsync(long bytes)
    {
        await _memory.AcquireAsync(Flow.Principal, bytes, _aborted);
        _bytes += bytes;
    }

    // Reserves the memory for the request body. If the body is too large, sends an error response and returns false.
    private async Task<bool> TryReserveBodyAsync(HttpContext context)
    {
        var request = context.Request;
        if (
            !WebAccess.ChangesState(request)
            || !context.Features.GetRequiredFeature<IHttpRequestBodyDetectionFeature>().CanHaveBody
        )
            return true;
        var maxBytes = context.Features.GetRequiredFeature<IHttpMaxRequestBodySizeFeature>().MaxRequestBodySize!.Value;
        if (request.ContentLength > maxBytes)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status413PayloadTooLarge,
                $"The request body has {request.ContentLength} bytes, but the limit is {maxBytes} (firecloud.limits.value). "
                    + "Split the value, or raise the limit on every node."
            );
            return false;
        }
        await ReserveAsync(BodyCopies * (request.ContentLength ?? maxBytes));
        return true;
    }
}
