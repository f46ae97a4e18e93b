using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Host.Web;

/// <summary>Maps the liveness and readiness endpoints for orchestrators and load balancers.</summary>
internal static class HealthPaths
{
    /// <summary>
    /// The path of the liveness probe, which succeeds if the node's actors respond. A node that fails this probe should be
    /// restarted.
    /// </summary>
    public const string Live = "/livez";

    /// <summary>
    /// The path of the readiness probe, which succeeds if the node can serve requests. A node without a quorum is live but not
    /// ready, because a restart would not restore the quorum.
    /// </summary>
    public const string Ready = "/readyz";

    private const int FreshMs = 500;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(2);

    public static void Map(WebApplication web, FirecloudNode node, TimeProvider time)
    {
        // The probes need no authentication, so cache the status to limit the load to two status requests per second.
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
        var (isWell, words) = (false, "The node is not responding.");
        try
        {
            var status = await look;
            isWell = isLive || status.Serving;
            words =
                isLive ? "ok"
                : isWell ? "serving"
                : $"The node is not serving requests (reachable votes: {status.VotesReachable}, quorum: {status.VotesNeeded}). {status.Why}".TrimEnd();
        }
        catch (AskTimeoutException)
        {
            // The node's actors did not respond in time, so keep the default failure response.
        }
        context.Response.StatusCode = isWell ? StatusCodes.Status200OK : StatusCodes.Status503ServiceUnavailable;
        context.Response.ContentType = "text/plain; charset=utf-8";
        await context.Response.WriteAsync($"{words}\n", context.RequestAborted);
    }
}
