using System.Diagnostics;
using System.Net;
using Firecloud.Actors.Load;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>Reports the HTTP requests that access keys to the node's <see cref="LoadMonitor"/>.</summary>
internal static class HttpLoadMeter
{
    /// <summary>Runs and records a request. This middleware must follow <see cref="WebAccess"/>.</summary>
    public static async Task RunAsync(HttpContext context, RequestDelegate next, LoadMonitor load)
    {
        var start = Stopwatch.GetTimestamp();
        await next(context);
        if (GetCommand(context) is not { } command)
            return;
        var key =
            context.Request.Path == TxnEndpoint.Path || RangeEndpoints.IsRangeRequest(context)
                ? null
                : KeyEndpoints.GetKey(context);
        var client = context.Connection.RemoteIpAddress is { } address
            ? new IPEndPoint(address, context.Connection.RemotePort)
            : null;
        load.Record(
            new ServedRequest(WebAccess.GetUser(context).Name, command, key, client, Stopwatch.GetElapsedTime(start))
            {
                IsFailure =
                    context.Response.StatusCode is >= StatusCodes.Status400BadRequest and not StatusCodes.Status404NotFound,
            }
        );
    }

    private static string? GetCommand(HttpContext context)
    {
        if (context.Request.Path == TxnEndpoint.Path)
            return "http.txn";
        if (!context.Request.Path.StartsWithSegments(RangeEndpoints.Path))
            return null;
        return (context.Request.Method, RangeEndpoints.IsRangeRequest(context)) switch
        {
            ("PUT", _) => "http.put",
            ("DELETE", false) => "http.delete",
            ("DELETE", true) => "http.deleteprefix",
            (_, true) => "http.scan",
            _ => "http.get",
        };
    }
}
