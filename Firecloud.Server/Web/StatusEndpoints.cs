using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>
/// Maps the endpoints that return the cluster status, either as a single snapshot or as a stream of server-sent events.
/// </summary>
internal static class StatusEndpoints
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    public static void Map(WebApplication app, ClusterStatusPoller poller)
    {
        app.MapGet(
            "/api/v1/status",
            QueryParameters.AcceptNone(async context =>
            {
                context.Response.ContentType = "application/json";
                await context.Response.BodyWriter.WriteAsync(
                    await poller.GetSnapshotAsync(WebAccess.GetUser(context)),
                    context.RequestAborted
                );
            })
        );
        app.MapGet("/api/v1/events", QueryParameters.AcceptNone(context => StreamStatusAsync(context, poller)));
    }

    // Streams the cluster status once per second as server-sent events. See
    // https://html.spec.whatwg.org/multipage/server-sent-events.html.
    private static async Task StreamStatusAsync(HttpContext context, ClusterStatusPoller poller)
    {
        context.Response.ContentType = "text/event-stream";
        using var cancellation = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted, poller.Stopping);
        try
        {
            while (true)
            {
                var cluster = await poller.GetSnapshotAsync(WebAccess.GetUser(context));
                byte[] message = [.. "event: cluster\ndata: "u8, .. cluster, .. "\n\n"u8];
                await context.Response.BodyWriter.WriteAsync(message, cancellation.Token);
                await Task.Delay(Interval, cancellation.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The client disconnected, or the node is shutting down.
        }
    }
}
