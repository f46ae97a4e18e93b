using System.Net;
using System.Text;
using System.Text.Json;
using Firecloud.Actors.Node;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Server.Ranges;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>Serves the HTTP requests that list, count and delete ranges of keys.</summary>
/// <param name="node">The local node.</param>
internal sealed class RangeEndpoints(FirecloudNode node)
{
    public const string Path = "/api/v1/keys";
    private const int DefaultKeysPerPage = 100;
    private const int MaxKeysPerPage = 1000;

    // A page with values ends at about half of this size, but the changes during its snapshot can enlarge it.
    private const int MaxPageBytes = 2 * RangeRead.MaxResponseBytes;

    // The size of the keys and values for which a listing reserves memory before it has read them.
    private const int ExpectedPageBytes = 16 << 10;

    /// <summary>Returns true if a request addresses a range of keys instead of a single key.</summary>
    /// <remarks>The normalized path is not sufficient, because normalization removes keys such as "." and "a/..".</remarks>
    public static bool IsRangeRequest(HttpContext context) =>
        (context.Request.Path == Path || context.Request.Path == Path + "/")
        && KeyEndpoints.GetRawPath(context) is null or Path + "/";

    /// <summary>Returns the target of a deletion by prefix for the audit log, or null for any other request.</summary>
    /// <remarks>The other parameters are omitted, so that they cannot push the prefix out of a truncated log entry.</remarks>
    public static string? GetDeletedRange(HttpContext context) =>
        HttpMethods.IsDelete(context.Request.Method)
        && IsRangeRequest(context)
        && new QueryParameters(context.Request, "prefix")["prefix"] is { } prefix
            ? $"{Path}?prefix={Encoding.ASCII.GetString(WebUtility.UrlEncodeToBytes(prefix, 0, prefix.Length))}"
            : null;

    /// <summary>Lists or counts the keys of a range.</summary>
    public async Task ReadAsync(HttpContext context)
    {
        var parameters = new QueryParameters(
            context.Request,
            ["prefix", "start", "end", "reverse", "limit", "values", "count", "cursor"]
        );
        var query = CreateQuery(parameters);
        var withValues = parameters.ReadFlag("values");
        var isCount = parameters.ReadFlag("count");
        var defaultLimit = isCount ? UserRanges.NoLimit : DefaultKeysPerPage;
        var maxLimit = isCount ? UserRanges.NoLimit : MaxKeysPerPage;
        var invalid = query.Validate(defaultLimit, maxLimit, out var interval, out var limit);
        var conflict = withValues && isCount ? "A count has no values. Specify either 'values' or 'count'." : null;
        var preconditions = new Preconditions(context.Request);
        if ((parameters.Error ?? conflict ?? invalid ?? preconditions.Error) is { } error)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, error);
            return;
        }
        if (!await preconditions.CheckAsync(context, exists: true, tag: null))
            return;
        try
        {
            if (isCount)
                await CountAsync(context, query, interval, limit);
            else
                await ListAsync(context, query, interval, limit, withValues);
        }
        catch (RangeRefusedException e)
        {
            await JsonResponses.WriteErrorAsync(context, GetRefusalStatus(e.Result), e.Message);
        }
    }

    private async Task CountAsync(HttpContext context, RangeQuery query, KeyInterval interval, long limit)
    {
        var (count, remaining) = await GetRanges(context).CountAsync(interval, limit, RangeExtent.Large, query.IsReverse);
        await JsonResponses.WriteAsync(context, StatusCodes.Status200OK, json =>
        {
            json.WriteNumber("count", count);
            json.WriteString("next", query.FormatCursor(remaining));
        });
    }

    private Task ListAsync(HttpContext context, RangeQuery query, KeyInterval interval, long limit, bool withValues)
    {
        // In the worst case, a page that is just below MaxPageBytes takes one more value of the maximum size.
        var limits = node.Settings.Limits;
        var maxValueBytes = withValues ? MaxPageBytes + limits.MaxValueBytes : 0;
        return RequestAccount
            .Of(context)
            .ReadAsync(ExpectedPageBytes, limit * limits.MaxKeyBytes + maxValueBytes, () =>
                TryListAsync(context, query, interval, limit, withValues)
            );
    }

    private async Task<bool> TryListAsync(
        HttpContext context,
        RangeQuery query,
        KeyInterval interval,
        long limit,
        bool withValues
    )
    {
        var account = RequestAccount.Of(context);
        // One response of the node is one snapshot. The limit bounds the size of keys, but not that of values.
        var extent = withValues ? RangeExtent.Page : RangeExtent.Large;
        var (entries, remaining) = await GetRanges(context)
            .ReadPagesAsync(interval, limit, extent, query.IsReverse, withValues)
            .FirstAsync();
        if (!account.TryCoverResponse(entries.Sum(e => (long)e.Key.Length + (e.Value?.Length ?? 0))))
            return false;
        var structuredBytes = entries.Sum(entry => entry.ValueKind != ValueKind.String ? entry.Value?.Length ?? 0 : 0);
        await account.RunStepAsync(RequestAccount.GetEncodingCost(structuredBytes), () =>
            JsonResponses.WriteAsync(context, StatusCodes.Status200OK, WriteBody)
        );
        return true;

        void WriteBody(Utf8JsonWriter json)
        {
            WriteArray(json, "keys", entries, entry => json.WriteStringValue(Encoding.UTF8.GetString(entry.Key.Span)));
            // A key that is not valid UTF-8 cannot be represented exactly as a JSON string.
            WriteArray(json, "keysBase64", entries, entry => json.WriteBase64StringValue(entry.Key.Span));
            if (withValues)
                WriteArray(json, "values", entries, entry => WriteValue(json, entry));
            json.WriteString("next", query.FormatCursor(remaining));
        }
    }

    /// <summary>Deletes the keys with a prefix.</summary>
    public async Task DeleteAsync(HttpContext context)
    {
        var parameters = new QueryParameters(context.Request, "prefix", "limit", "cursor");
        var query = CreateQuery(parameters);
        var ranges = GetRanges(context);
        var invalid = query.Validate(UserRanges.NoLimit, UserRanges.NoLimit, out var interval, out var limit);
        var misuse = query.Prefix is null ? $"The key or prefix is missing. Use {Path}/KEY or {Path}?prefix=PREFIX." : null;
        if ((parameters.Error ?? misuse ?? invalid) is { } error)
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, error);
        else if (RangeQuery.GetDeletionDenial(ranges.User, query.Prefix!, node.Settings.Resp) is { } denial)
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status403Forbidden, denial);
        else
        {
            RequestAccount.Of(context).BeginWrite();
            await WriteDeletionAsync(context, query, await ranges.DeleteAsync(interval, limit));
        }
    }

    /// <summary>Writes the progress of a deletion, and its error if it failed.</summary>
    internal static Task WriteDeletionAsync(HttpContext context, RangeQuery query, RangeDeletion deletion)
    {
        var (status, outcome) = deletion switch
        {
            { Failure: null } => (StatusCodes.Status200OK, null),
            { Failure.Kind: ResultKind.Unknown } => (StatusCodes.Status504GatewayTimeout, "unknown"),
            { Deleted: > 0 } => (StatusCodes.Status504GatewayTimeout, "partial"),
            _ => (GetRefusalStatus(deletion.Failure.Value), "refused"),
        };
        return JsonResponses.WriteAsync(context, status, json =>
        {
            if (deletion.Failure is { } failure)
            {
                var progress = deletion.Deleted > 0 ? $"The request deleted {deletion.Deleted} keys before a step failed. " : "";
                json.WriteString("error", progress + failure.Message);
                json.WriteString("outcome", outcome);
            }
            json.WriteNumber("deleted", deletion.Deleted);
            json.WriteString("next", query.FormatCursor(deletion.Remaining));
        });
    }

    private UserRanges GetRanges(HttpContext context) =>
        new(node, WebAccess.GetUser(context), context.RequestAborted, RequestAccount.Of(context).Flow);

    private static RangeQuery CreateQuery(QueryParameters parameters) =>
        new()
        {
            Prefix = parameters["prefix"],
            Start = parameters["start"],
            End = parameters["end"],
            Limit = parameters["limit"],
            Cursor = parameters["cursor"],
            IsReverse = parameters.ReadFlag("reverse"),
        };

    private static int GetRefusalStatus(in OperationResult refusal) =>
        refusal.Reason == RefusalCode.BadRequest ? StatusCodes.Status400BadRequest : StatusCodes.Status503ServiceUnavailable;

    private static void WriteArray(Utf8JsonWriter json, string name, IReadOnlyList<RangeEntry> entries, Action<RangeEntry> write)
    {
        json.WriteStartArray(name);
        foreach (var entry in entries)
            write(entry);
        json.WriteEndArray();
    }

    private static void WriteValue(Utf8JsonWriter json, in RangeEntry entry)
    {
        json.WriteStartObject();
        KeyEndpoints.WriteEntry(json, ResultConverter.ToEntry(entry.ToResult())!);
        json.WriteEndObject();
    }
}
