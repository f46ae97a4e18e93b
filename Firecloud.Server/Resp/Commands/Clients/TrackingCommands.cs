using System.Text;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>Implements the subcommands of CLIENT that control client-side caching.</summary>
internal static class TrackingCommands
{
    /// <summary>Handles CLIENT TRACKING, which enables or disables invalidation messages.</summary>
    public static async Task<ResponseWriter> TrackAsync(CommandCall call)
    {
        var prefixes = new List<byte[]>();
        var modes = new HashSet<TrackingMode>();
        var isNoLoop = false;
        for (var i = 3; i < call.Count; i++)
        {
            if (call.Is(i, "BCAST"))
                modes.Add(TrackingMode.Broadcast);
            else if (call.Is(i, "OPTIN"))
                modes.Add(TrackingMode.OptIn);
            else if (call.Is(i, "OPTOUT"))
                modes.Add(TrackingMode.OptOut);
            else if (call.Is(i, "NOLOOP"))
                isNoLoop = true;
            else if (call.Is(i, "PREFIX") && i + 1 < call.Count)
                prefixes.Add(call[++i]);
            else if (call.Is(i, "REDIRECT"))
                return Fail(
                    "ERR The REDIRECT option is not supported. Invalidations are always sent on the tracking connection."
                );
            else
                return Fail(RespErrors.Syntax);
        }
        var pushes = call.Client.Notifications;
        if (call.Is(2, "OFF"))
            return PushCommands.OkOrError(await PushCommands.ApplyAsync(call, [], pushes.DisableTracking));
        if (!call.Is(2, "ON"))
            return Fail(RespErrors.Syntax);
        if (call.Session.IsSentinel)
            return Fail("ERR A Sentinel has no keys to track. Connect to the Redis listener (firecloud.resp.listen).");
        if (call.Session.Protocol == 2)
            return Fail("ERR CLIENT TRACKING requires RESP3. Send HELLO 3 first.");
        if (prefixes.Count > 0 && !modes.Contains(TrackingMode.Broadcast))
            return Fail("ERR PREFIX option requires BCAST mode to be enabled");
        var error = prefixes.Select(p => PushCommands.ValidatePrefix(call, p)).FirstOrDefault(e => e is not null);
        if ((error ?? ValidateModes(modes, pushes.Tracking?.Mode)) is { } refusal)
            return Fail(refusal);
        var watched = prefixes.Select(Encoding.UTF8.GetString).DefaultIfEmpty("").ToHashSet();
        return PushCommands.OkOrError(
            await PushCommands.ApplyAsync(call, watched, () => pushes.EnableTracking(modes.SingleOrDefault(), isNoLoop, watched))
        );
    }

    /// <summary>Handles CLIENT CACHING, which decides whether the keys of the next command or transaction are tracked.</summary>
    public static ResponseWriter Caching(CommandCall call)
    {
        if (call.Client.Notifications.Tracking is not { } tracking)
            return Fail(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
            );
        if (!call.Is(2, "YES") && !call.Is(2, "NO"))
            return Fail(RespErrors.Syntax);
        if (call.Is(2, "YES") && tracking.Mode != TrackingMode.OptIn)
            return Fail("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
        if (call.Is(2, "NO") && tracking.Mode != TrackingMode.OptOut)
            return Fail("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
        tracking.HasCachingRequest = true;
        return writer => writer.Ok();
    }

    /// <summary>Handles CLIENT TRACKINGINFO.</summary>
    /// <param name="tracking">The tracking state of the connection, or null if tracking is off.</param>
    public static ResponseWriter Describe(ClientTracking? tracking)
    {
        List<string> flags = tracking switch
        {
            null => ["off"],
            { Mode: TrackingMode.Broadcast } => ["on", "bcast"],
            { Mode: TrackingMode.OptIn } => ["on", "optin"],
            { Mode: TrackingMode.OptOut } => ["on", "optout"],
            _ => ["on"],
        };
        if (tracking is { HasCachingRequest: true })
            flags.Add(tracking.Mode == TrackingMode.OptIn ? "caching-yes" : "caching-no");
        if (tracking is { IsNoLoop: true })
            flags.Add("noloop");
        List<string> prefixes = tracking is { Mode: TrackingMode.Broadcast } ? [.. tracking.Prefixes] : [];
        return writer =>
        {
            writer.Map(3);
            writer.Bulk("flags");
            writer.Set(flags.Count);
            flags.ForEach(writer.Bulk);
            writer.Bulk("redirect");
            writer.Integer(tracking is null ? -1 : 0);
            writer.Bulk("prefixes");
            writer.Array(prefixes.Count);
            prefixes.ForEach(writer.Bulk);
        };
    }

    private static string? ValidateModes(HashSet<TrackingMode> modes, TrackingMode? current)
    {
        var isBroadcast = modes.Contains(TrackingMode.Broadcast);
        if (current is not null && isBroadcast != (current == TrackingMode.Broadcast))
            return "ERR BCAST mode cannot be changed while tracking is enabled. Send CLIENT TRACKING OFF first.";
        if (modes.Count > 1)
            return isBroadcast
                ? "ERR OPTIN and OPTOUT are not compatible with BCAST"
                : "ERR You can't specify both OPTIN mode and OPTOUT mode";
        return current is TrackingMode.OptIn or TrackingMode.OptOut && modes.Any(mode => mode != current)
            ? "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode."
            : null;
    }
}
