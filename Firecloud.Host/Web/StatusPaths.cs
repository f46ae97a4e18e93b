using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Host.Web;

/// <summary>
/// Maps the endpoints that return the cluster status, either as a single snapshot or as a stream of server-sent events.
/// </summary>
internal static class StatusPaths
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    public static void Map(WebApplication web, ClusterWatch watch)
    {
        web.MapGet(
            "/api/v1/status",
            (RequestDelegate)(
                async context =>
                {
                    context.Response.ContentType = "application/json";
                    await context.Response.BodyWriter.WriteAsync(await watch.LookAsync(), context.RequestAborted);
                }
            )
        );
        web.MapGet("/api/v1/events", (RequestDelegate)(context => TellAsync(context, watch)));
    }

    // Streams the cluster status once per second as server-sent events. See
    // https://html.spec.whatwg.org/multipage/server-sent-events.html.
    private static async Task TellAsync(HttpContext context, ClusterWatch watch)
    {
        context.Response.ContentType = "text/event-stream";
        using var ends = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted, watch.Stopping);
        try
        {
            while (true)
            {
                var cluster = await watch.LookAsync();
                byte[] message = [.. "event: cluster\ndata: "u8, .. cluster, .. "\n\n"u8];
                await context.Response.BodyWriter.WriteAsync(message, ends.Token);
                await Task.Delay(Interval, ends.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The client disconnected, or the node is shutting down.
        }
    }
}
