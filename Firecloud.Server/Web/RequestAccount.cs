using Firecloud.Client;
using Firecloud.Protocol.Fairness;
using Firecloud.Server.Limits;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Web;

/// <summary>Reserves memory and charges processor time for one authorized HTTP request.</summary>
internal sealed class RequestAccount(ClientAccount account, HttpConnections connections, HttpConnection connection)
{
    /// <summary>The worst-case response memory per stored byte: 1 raw, 6 as escaped JSON and 4/3 as Base64, rounded up.</summary>
    public const int ResponseBytesPerStoredByte = 9;

    // The number of in-memory copies of a request body: the receive buffer, the parsed value, and the node's copy of the value.
    private const int BodyCopies = 3;

    // The approximate cost of converting a hash, set or sorted set of small elements to JSON, in 100 ns ticks per byte.
    private const int TicksPerStructuredByte = 1;

    private bool _hasReservedMaximum;

    /// <summary>
    /// Gets the fair-queuing identity of the request's store operations, which is closed if the request aborts.
    /// </summary>
    public Flow Flow => account.Flow;

    /// <summary>Creates the semaphore that shares memory among the users. Each user can always run one request.</summary>
    /// <remarks>
    /// A slow client decides how long its request holds memory, so a fair order of waiting requests would not be enough. A user
    /// may hold only as many bytes as remain free (Choudhury and Hahne, 1998), which always leaves memory for the others.
    /// </remarks>
    public static FairSemaphore CreateMemory(long limitBytes, TimeProvider time) =>
        new(limitBytes, time, (bytes, held, free) => held == 0 || held + bytes <= free - bytes);

    /// <summary>Returns the account of an authorized request.</summary>
    public static RequestAccount Of(HttpContext context) => context.Features.GetRequiredFeature<RequestAccount>();

    /// <summary>Runs a request with an account. This middleware must follow <see cref="WebAccess"/>.</summary>
    public static async Task RunAsync(HttpContext context, RequestDelegate next, HttpConnections connections, ClientBudget budget)
    {
        var user = WebAccess.GetUser(context);
        var connection = context.Features.GetRequiredFeature<HttpConnection>();
        connection.Presence?.OnReceived(hasWaited: false);
        var client = new ClientAccount(budget, connection.Address, user.Name, connection.Presence)
        {
            Terminated = context.RequestAborted,
        };
        client.Flow.Backpressure = connection.Backpressure;
        budget.Work.OnRequest(client.Flow);
        var account = new RequestAccount(client, connections, connection);
        context.Features.Set(account);
        await using var registration = context.RequestAborted.Register(static flow => ((Flow)flow!).Close(), client.Flow);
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
            connection.Backpressure = client.Flow.Backpressure;
            client.Close();
            connections.RecordUse(connection, user, isBusy: false);
        }
    }

    /// <summary>Keeps the connection open until the response has been sent. Call this before submitting a change.</summary>
    /// <exception cref="FirecloudRefusedException">The change must not be submitted.</exception>
    public void BeginWrite() => connections.BeginWrite(connection);

    /// <summary>
    /// Estimates the processor time to encode the given number of bytes of hashes, sets or sorted sets as JSON.
    /// </summary>
    public static TimeSpan GetEncodingCost(long structuredBytes) => TimeSpan.FromTicks(structuredBytes * TicksPerStructuredByte);

    /// <inheritdoc cref="ClientAccount.RunStepAsync"/>
    public Task RunStepAsync(TimeSpan cost, Func<Task> run) => account.RunStepAsync(cost, run);

    /// <summary>Sends the response for an entry, and charges the estimated encoding time to the user.</summary>
    public Task SendAsync(Entry? entry, Func<Task> send) =>
        RunStepAsync(GetEncodingCost(entry is { Type: not EntryType.String } ? entry.StoredBytes.Length : 0), send);

    /// <summary>Runs a read whose size is not known in advance.</summary>
    /// <param name="expectedBytes">The likely size of the stored keys and values, which is reserved first.</param>
    /// <param name="maxBytes">The largest possible size, which is reserved for a second attempt if the first one fails.</param>
    /// <param name="tryRespond">
    /// Reads and responds. If <see cref="TryCoverResponse"/> fails, the function must drop its data and return false, so that the
    /// request holds nothing while it waits for memory.
    /// </param>
    /// <exception cref="FirecloudRefusedException">The user's other requests did not release enough memory in time.</exception>
    public async Task ReadAsync(long expectedBytes, long maxBytes, Func<Task<bool>> tryRespond)
    {
        await ReserveResponseAsync(Math.Min(expectedBytes, maxBytes));
        if (await tryRespond())
            return;
        ReduceTo(0);
        await ReserveResponseAsync(maxBytes);
        _hasReservedMaximum = true;
        await tryRespond();
    }

    /// <summary>Reserves the response memory for data of the given stored size. Returns false instead of waiting.</summary>
    public bool TryCoverResponse(long storedBytes) =>
        account.Reservation.TryGrowTo(storedBytes * ResponseBytesPerStoredByte) || _hasReservedMaximum;

    /// <summary>Waits until response memory is reserved for keys and values with the given stored size, in bytes.</summary>
    /// <exception cref="FirecloudRefusedException">The user's other requests did not release enough memory in time.</exception>
    public Task ReserveResponseAsync(long storedBytes) => ReserveAsync(storedBytes * ResponseBytesPerStoredByte);

    /// <summary>Extends the reservation to a total number of bytes without waiting.</summary>
    /// <exception cref="FirecloudRefusedException">The memory does not fit now. The request must drop its data.</exception>
    public void GrowTo(long bytes)
    {
        if (!TryGrowTo(bytes))
            throw CreateRefusal(bytes);
    }

    /// <summary>Grows the memory reservation to the given total while the request body is still in use.</summary>
    /// <remarks>
    /// A waiting request must not hold a reservation, because such requests could block each other. Only a request whose body is
    /// small enough to remain uncharged therefore waits.
    /// </remarks>
    /// <exception cref="FirecloudRefusedException">The memory does not fit. The request must drop its data.</exception>
    public Task GrowToAsync(long bytes, long bodyBytes) =>
        TryGrowTo(bytes) ? Task.CompletedTask
        : bodyBytes <= LargeValueSizes.MinBytes ? ReserveAsync(bytes)
        : throw CreateRefusal(bytes);

    /// <summary>Releases the reserved memory that exceeds the given number of bytes.</summary>
    public void ReduceTo(long bytes) => account.Reservation.ReduceTo(bytes);

    // If the reservation cannot grow, release it and request the total, which always succeeds if the user has no other
    // reservation. After a failure, the request has no reserved memory.
    private bool TryGrowTo(long bytes)
    {
        if (account.Reservation.TryGrowTo(bytes))
            return true;
        ReduceTo(0);
        return account.Reservation.TryGrowTo(bytes);
    }

    private async Task ReserveAsync(long bytes)
    {
        if (!await account.Reservation.TryAddAsync(bytes))
            throw CreateRefusal(bytes);
    }

    private FirecloudRefusedException CreateRefusal(long bytes) =>
        new(
            RefusalReason.Busy,
            $"The request needs {bytes} bytes, but the other requests of user {Flow.Principal} exhaust that user's share of "
                + $"{account.Budget.Pool.Capacity} bytes (firecloud.http.memory). Nothing was written. Send fewer "
                + "requests at a time, or transfer them faster."
        );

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
        await ReserveAsync(BodyCopies * (request.ContentLength ?? await MeasureSmallBodyAsync(request) ?? maxBytes));
        return true;
    }

    // Returns the length of a chunked body without consuming it, or null if the body is large.
    private async Task<long?> MeasureSmallBodyAsync(HttpRequest request)
    {
        var start = await request.BodyReader.ReadAtLeastAsync(LargeValueSizes.MinBytes, account.Terminated);
        long? length = start.IsCompleted ? start.Buffer.Length : null;
        request.BodyReader.AdvanceTo(start.Buffer.Start, start.Buffer.End);
        return length;
    }
}
