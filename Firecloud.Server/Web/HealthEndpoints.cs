using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>Maps the liveness and readiness endpoints for orchestrators and load balancers.</summary>
internal static class HealthEndpoints
{
    /// <summary>
    /// The path of the liveness probe, which succeeds if the node's actors respond and its disk has not been stalled for a
    /// minute. A node that fails this probe should be restarted.
    /// </summary>
    public const string LivenessPath = "/livez";

    /// <summary>
    /// The path of the readiness probe, which succeeds if the node serves requests and votes in quorums. A node without a quorum
    /// is live but not ready, because a restart would not restore the quorum.
    /// </summary>
    public const string ReadinessPath = "/readyz";

    /// <summary>
    /// The path of the probe that succeeds only at the primary. Other nodes respond with 404 if they may keep their
    /// clients, and with 503 if they cannot serve.
    /// </summary>
    public const string OwnerPath = "/ownerz";

    private const int CacheDurationMs = 500;
    private const int MaxDiskBlockedMs = 60_000;
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(2);

    /// <summary>
    /// Returns true if the request is a health probe. Probes bypass authentication and per-user resource limits.
    /// </summary>
    public static bool IsProbe(HttpRequest request) =>
        request.Path == LivenessPath || request.Path == ReadinessPath || request.Path == OwnerPath;

    public static void Map(WebApplication app, FirecloudNode node, TimeProvider time)
    {
        // The probes need no authentication, so cache the status to limit the load to two status requests per second.
        var cachedAtMs = long.MinValue / 2;
        var cachedStatus = Task.FromResult<NodeStatus>(null!);
        Task<NodeStatus> GetCachedStatusAsync()
        {
            lock (app)
            {
                if (time.MonotonicMs() - cachedAtMs >= CacheDurationMs)
                {
                    cachedAtMs = time.MonotonicMs();
                    cachedStatus = node.StatusAsync(StatusTimeout);
                }
                return cachedStatus;
            }
        }
        var readiness = new ReadinessGate();
        app.MapGet(LivenessPath, (RequestDelegate)(context => RespondAsync(context, GetCachedStatusAsync(), readiness: null)));
        app.MapGet(ReadinessPath, (RequestDelegate)(context => RespondAsync(context, GetCachedStatusAsync(), readiness)));
        app.MapGet(OwnerPath, (RequestDelegate)(context => RespondToOwnerProbeAsync(context, node)));
    }

    private static Task RespondToOwnerProbeAsync(HttpContext context, FirecloudNode node)
    {
        if (node.LastingOutage is { } outage)
            return WriteAsync(context, StatusCodes.Status503ServiceUnavailable, outage);
        return node.Service.IsTarget
            ? WriteAsync(context, StatusCodes.Status200OK, "ok")
            : WriteAsync(context, StatusCodes.Status404NotFound, "The node is not the primary.");
    }

    // The node remains ready while another cell (replica group) is down. Otherwise, one failed cell would make a load balancer
    // remove the nodes of all healthy cells too.
    private static string DescribeServing(NodeStatus status) =>
        status.ScaleOut?.Cells.Where(cell => cell is { QuorumReachable: false, Shards: > 0 }).ToArray() is { Length: > 0 } cells
            ? $"serving, but without a reachable quorum in {string.Join(", ", cells.Select(cell => $"cell {cell.Id}"))}"
            : "serving";

    /// <summary>Returns the reason why the node should be restarted, or null if there is none.</summary>
    public static string? GetLivenessObstacle(NodeStatus status) =>
        status.Health.DiskBlockedMs >= MaxDiskBlockedMs
            ? $"The node's disk has been stalled for {status.Health.DiskBlockedMs / 1000} s."
            : null;

    /// <summary>Returns the reason why the node should receive no clients, or null if there is none.</summary>
    /// <remarks>The gate ignores the disk space, because systemd stops a node that does not pass it after a start.</remarks>
    public static string? GetReadinessObstacle(NodeStatus status, ReadinessGate gate) =>
        status.Store is { Exhausted: true } store
            ? $"The node's disk is full and its reserve is exhausted. The node still serves reads. {store.DescribeRemedy()}"
            : gate.GetObstacle(status);

    private static async Task RespondAsync(HttpContext context, Task<NodeStatus> statusTask, ReadinessGate? readiness)
    {
        var isHealthy = false;
        var body = "The node is not responding.";
        try
        {
            var status = await statusTask;
            var obstacle = readiness is null ? GetLivenessObstacle(status) : GetReadinessObstacle(status, readiness);
            isHealthy = obstacle is null;
            body = obstacle ?? (readiness is null ? "ok" : DescribeServing(status));
        }
        catch (AskTimeoutException)
        {
            // The node's actors did not respond in time, so keep the default failure response.
        }
        await WriteAsync(context, isHealthy ? StatusCodes.Status200OK : StatusCodes.Status503ServiceUnavailable, body);
    }

    private static Task WriteAsync(HttpContext context, int statusCode, string body)
    {
        context.Response.StatusCode = statusCode;
        context.Response.ContentType = "text/plain; charset=utf-8";
        return context.Response.WriteAsync($"{body}\n", context.RequestAborted);
    }
}
