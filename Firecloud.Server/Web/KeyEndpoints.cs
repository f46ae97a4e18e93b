using System.Globalization;
using System.Net;
using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Client.Keys;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Web;

/// <summary>
/// Maps the HTTP endpoints with which operators read, write and delete keys. The key is part of the URL path and is
/// percent-encoded.
/// </summary>
internal sealed class KeyEndpoints
{
    private const string PathPrefix = "/api/v1/keys/";
    private const int MaxConditionalAttempts = 16;
    private const int DefaultElementsPerPage = 100;
    private const int MaxElementsPerPage = 1000;

    private readonly StoreOperations _store;
    private readonly FirecloudNode _node;

    private KeyEndpoints(StoreOperations store, FirecloudNode node)
    {
        _store = store;
        _node = node;
    }

    private delegate Task KeyHandler(HttpContext context, byte[] key, Preconditions preconditions);

    public static void Map(WebApplication app, FirecloudNode node, StoreOperations store)
    {
        const string Pattern = PathPrefix + "{**key}";
        var keys = new KeyEndpoints(store, node);
        var ranges = new RangeEndpoints(node);
        var read = Dispatch(ranges.ReadAsync, isWrite: false, keys.GetAsync, "limit", "cursor");
        app.MapMethods(Pattern, [HttpMethods.Get, HttpMethods.Head], read);
        app.MapPut(Pattern, (RequestDelegate)(c => keys.HandleKeyRequestAsync(c, isWrite: true, keys.PutAsync, "expiresMs")));
        app.MapDelete(Pattern, Dispatch(ranges.DeleteAsync, isWrite: true, keys.DeleteAsync));

        RequestDelegate Dispatch(RequestDelegate onRange, bool isWrite, KeyHandler onKey, params string[] parameterNames) =>
            c => RangeEndpoints.IsRangeRequest(c) ? onRange(c) : keys.HandleKeyRequestAsync(c, isWrite, onKey, parameterNames);
    }

    private async Task HandleKeyRequestAsync(HttpContext context, bool isWrite, KeyHandler run, params string[] parameterNames)
    {
        if (GetKey(context) is not { Length: > 0 } key)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status400BadRequest,
                $"The key is missing. Use a path of the form {PathPrefix}KEY."
            );
            return;
        }
        var user = WebAccess.GetUser(context);
        if (AccessPolicy.Authorize(user, isWrite ? AccessLevel.Write : AccessLevel.Read, key) != AccessDecision.Allowed)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status403Forbidden,
                $"User {user.Name} does not have permission to access this key."
            );
            return;
        }
        var preconditions = new Preconditions(context.Request);
        if ((new QueryParameters(context.Request, parameterNames).Error ?? preconditions.Error) is { } error)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, error);
            return;
        }
        try
        {
            await run(context, key, preconditions);
        }
        catch (FirecloudException e)
        {
            await JsonResponses.WriteFailureAsync(context, e);
        }
        catch (ObjectDisposedException) when (!_store.IsOpen)
        {
            await JsonResponses.WriteShutdownAsync(context);
        }
    }

    private StoreOperations GetStore(HttpContext context) => _store.WithFlow(RequestAccount.Of(context).Flow);

    private Task GetAsync(HttpContext context, byte[] key, Preconditions preconditions)
    {
        var limit = ReadNumber(context, "limit", 1, MaxElementsPerPage);
        var cursor = ReadNumber(context, "cursor", 0, ulong.MaxValue);
        var isPaged = (limit ?? cursor) is not null;
        var expectedBytes = key.Length + Math.Max(LargeValueSizes.MinBytes, _node.LargeValues.Get(new Key(key)));
        var maxBytes = key.Length + Math.Max(_node.Settings.Limits.MaxValueBytes, isPaged ? CollectionReader.MaxChunkBytes : 0);
        var account = RequestAccount.Of(context);
        var store = GetStore(context);
        return account.ReadAsync(expectedBytes, maxBytes, async () =>
        {
            var state = await store.CallAsync(key, ClientOperations.Get, result => result, context.RequestAborted);
            var readsPages = isPaged && ValueKinds.IsTree(state.ValueKind);
            if (!account.TryCoverResponse(key.Length + (readsPages ? CollectionReader.MaxChunkBytes : state.Value?.Length ?? 0)))
                return false;
            ElementChunk? chunk = null;
            if (isPaged)
            {
                var reader = new CollectionReader(store, key, state, context.RequestAborted)
                {
                    Charge = Charge,
                    MaxWorkBytes = 8L * maxBytes,
                };
                chunk = await reader.ReadChunkAsync(cursor ?? 0, (int)(limit ?? DefaultElementsPerPage));
                state = reader.State;
                if (!account.TryCoverResponse(key.Length + (state.Value?.Length ?? 0)))
                    return false;
            }
            await RespondAsync(context, key, ResultConverter.ToEntry(state), chunk, preconditions);
            return true;
        });

        // Reserves memory for the B-tree pages read. The limit fits the page that holds an element plus both neighboring pages,
        // so only hash collisions can exceed it.
        void Charge(long bytes)
        {
            if (bytes > 4L * maxBytes)
                throw new FirecloudRefusedException(
                    RefusalReason.InvalidRequest,
                    $"The next elements have {bytes} bytes, but the limit is {4L * maxBytes}. Read them with 'firecloud get'."
                );
            if (bytes > CollectionReader.MaxChunkBytes)
                account.GrowTo(bytes * RequestAccount.ResponseBytesPerStoredByte);
        }
    }

    private static ulong? ReadNumber(HttpContext context, string name, ulong min, ulong max) =>
        (string?)context.Request.Query[name] is not { } text ? null
        : ulong.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number >= min && number <= max
            ? number
        : throw new FirecloudRefusedException(
            RefusalReason.InvalidRequest,
            $"The parameter '{name}' is '{text}', but it must be a number from {min} to {max}."
        );

    private static async Task RespondAsync(
        HttpContext context,
        byte[] key,
        Entry? entry,
        ElementChunk? chunk,
        Preconditions preconditions
    )
    {
        if (entry is null)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status404NotFound, "The key does not exist.");
            return;
        }
        var tag = Preconditions.FormatTag(entry.Version);
        context.Response.Headers.ETag = tag;
        if (!await preconditions.CheckAsync(context, exists: true, tag))
            return;
        var account = RequestAccount.Of(context);
        var chunkBytes = chunk?.Elements.Sum(element => element.Name.Count + element.Value.Count + HashValue.FieldOverheadBytes);
        if (chunkBytes is { } bytes)
            await account.RunStepAsync(RequestAccount.GetEncodingCost(bytes), SendAsync);
        else
            await account.SendAsync(entry, SendAsync);

        Task SendAsync() => JsonResponses.WriteAsync(context, StatusCodes.Status200OK, WriteBody);

        void WriteBody(Utf8JsonWriter json)
        {
            json.WriteString("key", Encoding.UTF8.GetString(key));
            WriteEntry(json, entry, chunk);
        }
    }

    /// <summary>Writes the type, value, version and expiration of an entry to the current JSON object.</summary>
    public static void WriteEntry(Utf8JsonWriter json, Entry entry, ElementChunk? chunk = null)
    {
        if (entry.Type == EntryType.String)
        {
            json.WriteString("type", "string");
            if (Utf8.IsValid(entry.Value.Span))
                ValueFormat.WriteText(json, "text", entry.Value.Span);
            else
                json.WriteNull("text");
            json.WriteBase64String("base64", entry.Value.Span);
        }
        else if (chunk is var (elements, next))
        {
            ValueFormat.WriteElements(json, ValueKinds.ToType(entry.ValueKind), elements);
            json.WriteNumber("count", entry.Count!.Value);
            json.WriteString("next", next == 0 ? null : next.ToString(CultureInfo.InvariantCulture));
        }
        else
        {
            ValueFormat.WriteJsonProperties(json, entry.StoredBytes.Span, entry.ValueKind);
        }
        json.WriteString("version", entry.Version.ToString());
        if (entry.ExpiresAt is { } time)
            json.WriteNumber("expiresAtMs", time.ToUnixTimeMilliseconds());
        else
            json.WriteNull("expiresAtMs");
    }

    private async Task PutAsync(HttpContext context, byte[] key, Preconditions preconditions)
    {
        var request = context.Request;
        var expiry = Expiry.Never;
        var text = (string?)request.Query["expiresMs"];
        if (text == "keep")
        {
            expiry = Expiry.Keep;
        }
        else if (text is not null)
        {
            if (!long.TryParse(text, CultureInfo.InvariantCulture, out var ms) || ms is < 1 or > Expiry.MaxExpiresMs)
            {
                await JsonResponses.WriteErrorAsync(
                    context,
                    StatusCodes.Status400BadRequest,
                    $"Invalid expiresMs value '{text}'. Specify 1 to {Expiry.MaxExpiresMs} milliseconds, or 'keep'."
                );
                return;
            }
            expiry = Expiry.After(TimeSpan.FromMilliseconds(ms));
        }
        using var body = new MemoryStream((int)(request.ContentLength ?? 0));
        await request.Body.CopyToAsync(body, context.RequestAborted);
        var value = body.ToArray();
        RequestAccount.Of(context).BeginWrite();
        if (preconditions.IsEmpty)
        {
            var put = ClientOperations.CreatePutWithoutCopy(value, expiry);
            var version = await GetStore(context).CallAsync(key, put, ResultConverter.ToVersion, CancellationToken.None);
            await WriteVersionAsync(context, version);
        }
        else
        {
            var put = ClientOperations.CreateConditional(UpdateCondition.VersionEquals, value, expiry);
            await WriteIfAsync(context, key, preconditions, put);
        }
    }

    private async Task DeleteAsync(HttpContext context, byte[] key, Preconditions preconditions)
    {
        RequestAccount.Of(context).BeginWrite();
        if (preconditions.IsEmpty)
        {
            await GetStore(context).CallAsync(key, ClientOperations.Delete, ResultConverter.IsApplied, CancellationToken.None);
            await WriteVersionAsync(context, EntryVersion.None);
        }
        else
        {
            await WriteIfAsync(context, key, preconditions, ClientOperations.CreateCompareAndDelete(EntryVersion.None));
        }
    }

    // Evaluates the preconditions against the current version, and applies the write only if the key still has that version.
    private async Task WriteIfAsync(HttpContext context, byte[] key, Preconditions preconditions, Operation write)
    {
        var store = GetStore(context);
        for (var attempt = 0; attempt < MaxConditionalAttempts; attempt++)
        {
            // If the request names one version, the first attempt skips the read. A retry reads the key's current version.
            var version =
                attempt == 0 && preconditions.RequiredVersion is { } required
                    ? required
                    : await store.CallAsync(
                        key,
                        ClientOperations.Get,
                        result => ResultConverter.ToEntry(result)?.Version ?? EntryVersion.None,
                        context.RequestAborted
                    );
            if (!await preconditions.CheckAsync(context, exists: !version.IsNone, Preconditions.FormatTag(version)))
                return;
            var operation = preconditions.RequiresOnlyExistence
                ? write with
                {
                    Update = write.Update! with { If = UpdateCondition.Present },
                }
                : write with
                {
                    ExpectedVersion = version.Value,
                };
            var written =
                write.DeletesKey && version.IsNone
                    ? EntryVersion.None
                    : await store.CallAsync(key, operation, GetWrittenVersion, CancellationToken.None);
            if (written is not null)
            {
                await WriteVersionAsync(context, written.Value);
                return;
            }
        }
        throw new FirecloudRefusedException(
            RefusalReason.Busy,
            $"Other clients changed the key during each of {MaxConditionalAttempts} attempts. Nothing was written. Retry later."
        );

        static EntryVersion? GetWrittenVersion(OperationResult result) =>
            ResultConverter.IsApplied(result) ? ResultConverter.ToVersion(result) : null;
    }

    private static Task WriteVersionAsync(HttpContext context, EntryVersion version) =>
        JsonResponses.WriteAsync(context, StatusCodes.Status200OK, json => json.WriteString("version", version.ToString()));

    /// <summary>Returns the undecoded request path, or null if the path does not refer to a key.</summary>
    public static string? GetRawPath(HttpContext context) =>
        context.Features.Get<IHttpRequestFeature>()!.RawTarget.Split('?')[0] is var path
        && path.StartsWith(PathPrefix, StringComparison.Ordinal)
            ? path
            : null;

    // Decodes the key from the raw request path. The normalized path in Request.Path cannot be used, because normalization can
    // alter the key.
    public static byte[]? GetKey(HttpContext context)
    {
        if (GetRawPath(context) is not { } path)
            return null;
        var text = path[PathPrefix.Length..];
        // Escape '+' first, because URL decoding would turn it into a space.
        var encoded = Encoding.ASCII.GetBytes(text.Replace("+", "%2B", StringComparison.Ordinal));
        return WebUtility.UrlDecodeToBytes(encoded, 0, encoded.Length)!;
    }
}
