using Firecloud.Client;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Primitives;
using Microsoft.Net.Http.Headers;

namespace Firecloud.Server.Web;

/// <summary>The preconditions of a request (RFC 9110, section 13). The entity tag of a key is its quoted version.</summary>
internal sealed class Preconditions
{
    private static readonly string[] Headers =
    [
        HeaderNames.IfMatch,
        HeaderNames.IfNoneMatch,
        HeaderNames.IfUnmodifiedSince,
        HeaderNames.IfModifiedSince,
        HeaderNames.IfRange,
    ];

    private readonly IList<EntityTagHeaderValue>? _ifMatch;
    private readonly IList<EntityTagHeaderValue>? _ifNoneMatch;
    private readonly bool _isWrite;

    public Preconditions(HttpRequest request)
    {
        var headers = request.Headers;
        _isWrite = WebAccess.ChangesState(request);
        _ifMatch = ParseTags(HeaderNames.IfMatch, headers.IfMatch);
        _ifNoneMatch = ParseTags(HeaderNames.IfNoneMatch, headers.IfNoneMatch);
        // Date preconditions cannot be checked. They are ignored on reads and if the corresponding ETag header is present.
        // Otherwise, the write is refused, because the client relies on the condition.
        var unsupported =
            _ifMatch is null && headers.IfUnmodifiedSince.Count > 0 ? HeaderNames.IfUnmodifiedSince
            : _ifNoneMatch is null && headers.IfModifiedSince.Count > 0 ? HeaderNames.IfModifiedSince
            : headers.IfRange.Count > 0 ? HeaderNames.IfRange
            : null;
        if (_isWrite && unsupported is not null)
            Error ??= $"A write does not support the {unsupported} header. Use If-Match or If-None-Match.";
    }

    /// <summary>Gets the reason why the preconditions are invalid, or null if they are valid.</summary>
    public string? Error { get; private set; }

    public bool IsEmpty => _ifMatch is null && _ifNoneMatch is null;

    /// <summary>Gets a value indicating whether the only precondition is <c>If-Match: *</c>.</summary>
    public bool RequiresOnlyExistence => _ifNoneMatch is null && _ifMatch is [var tag] && IsAny(tag);

    /// <summary>Gets the required version if the request has a single precondition that names one, and null otherwise.</summary>
    public EntryVersion? RequiredVersion =>
        _ifNoneMatch is null
        && _ifMatch is [{ IsWeak: false, Tag: var tag }]
        && EntryVersion.TryParse(tag.ToString().Trim('"'), out var version)
        && !version.IsNone
        && tag == FormatTag(version)
            ? version
            : null;

    /// <summary>Returns the entity tag of a version.</summary>
    public static string FormatTag(EntryVersion version) => $"\"{version}\"";

    /// <summary>
    /// Refuses a conditional write unless it addresses a single key, so that no endpoint can ignore a precondition. This method
    /// is a middleware.
    /// </summary>
    public static Task RefuseUnsupportedAsync(HttpContext context, RequestDelegate next) =>
        WebAccess.ChangesState(context.Request)
        && Array.Find(Headers, context.Request.Headers.ContainsKey) is { } header
        && (KeyEndpoints.GetRawPath(context) is null || RangeEndpoints.IsRangeRequest(context))
            ? JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status400BadRequest,
                $"This request cannot be conditional, because it does not address a single key. Remove the {header} header."
            )
            : next(context);

    /// <summary>Evaluates the preconditions. If they fail, responds with 304 or 412 and returns false.</summary>
    /// <param name="context">The context of the request.</param>
    /// <param name="exists">True if the resource exists.</param>
    /// <param name="tag">The entity tag of the resource, or null if it has none.</param>
    public async Task<bool> CheckAsync(HttpContext context, bool exists, string? tag)
    {
        var failed =
            _ifMatch is not null && !(exists && _ifMatch.Any(t => IsAny(t) || (!t.IsWeak && t.Tag == tag))) ? HeaderNames.IfMatch
            : _ifNoneMatch is not null && exists && _ifNoneMatch.Any(t => IsAny(t) || t.Tag == tag) ? HeaderNames.IfNoneMatch
            : null;
        if (failed is null)
            return true;
        if (failed == HeaderNames.IfNoneMatch && !_isWrite)
        {
            context.Response.StatusCode = StatusCodes.Status304NotModified;
            return false;
        }
        var state =
            !exists ? "The key does not exist"
            : tag is null ? "A range of keys has no version"
            : $"The key has the version {tag}";
        await JsonResponses.WriteErrorAsync(
            context,
            StatusCodes.Status412PreconditionFailed,
            $"{state}, so the {failed} condition is not met. Read the current state and retry."
        );
        return false;
    }

    private static bool IsAny(EntityTagHeaderValue tag) => tag.Tag == "*";

    // Returns null if the header is absent or invalid. A single version is also accepted without quotes.
    private IList<EntityTagHeaderValue>? ParseTags(string name, StringValues values)
    {
        if (values.Count == 0)
            return null;
        if (EntryVersion.TryParse(values.ToString(), out var version) && !version.IsNone)
            return [new EntityTagHeaderValue(FormatTag(version))];
        if (EntityTagHeaderValue.TryParseStrictList(values, out var tags) && (tags.Count == 1 || !tags.Any(IsAny)))
            return tags;
        Error ??= $"The {name} header '{values}' is invalid. Specify * or a list of ETag values, with their quotes.";
        return null;
    }
}
