using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Host.Web;

/// <summary>For whoever restarts nodes, or sends them work.</summary>
internal static class HealthPaths
{
    /// <summary>The node's actors answer: else it is to be started again.</summary>
    public const string Live = "/livez";

    /// <summary>
    /// Requests here can be done. A node that merely lacks a quorum is not ready, and alive: starting it again would help nobody.
    /// </summary>
    public const string Ready = "/readyz";

    private const int FreshMs = 500;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(2);

    public static void Map(WebApplication web, FirecloudNode node, TimeProvider time)
    {
        // Anybody may ask, as often as he likes: the node looks twice a second.
        var (lastMs, last) = (long.MinValue / 2, Task.FromResult<NodeStatus>(null!));
        Task<NodeStatus> Look()
        {
            lock (web)
            {
                if (time.MonotonicMs() - lastMs >= FreshMs)
                    (lastMs, last) = (time.MonotonicMs(), node.StatusAsync(Patience));
                return last;
            }
        }
        web.MapGet(Live, (RequestDelegate)(context => AnswerAsync(context, Look(), isLive: true)));
        web.MapGet(Ready, (RequestDelegate)(context => AnswerAsync(context, Look(), isLive: false)));
    }

    private static async Task AnswerAsync(HttpContext context, Task<NodeStatus> look, bool isLive)
    {
        var (isWell, words) = (false, "The node does not answer.");
        try
        {
            var status = await look;
            isWell = isLive || status.Serving;
            words =
                isLive ? "ok"
                : isWell ? "serves"
                : $"{status.VotesReachable} of {status.VotesNeeded} votes needed are in reach. {status.Why}".TrimEnd();
        }
        catch (AskTimeoutException)
        {
            // As it stands.
        }
        context.Response.StatusCode = isWell ? StatusCodes.Status200OK : StatusCodes.Status503ServiceUnavailable;
        context.Response.ContentType = "text/plain; charset=utf-8";
        await context.Response.WriteAsync($"{words}\n", context.RequestAborted);
    }
}
