using System.Net;
using Firecloud.Actors.Access;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Transactions;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Access;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>
/// Executes the transactions that clients post as JSON. Only the body shows whether a transaction writes, so this class checks
/// the write permission and writes the audit entry, which <see cref="WebAccess"/> does for other requests.
/// </summary>
/// <param name="node">The local node.</param>
/// <param name="store">The operations on the local node.</param>
/// <param name="access">The middleware that formats a denial.</param>
/// <param name="audit">The audit log.</param>
internal sealed class TxnEndpoint(FirecloudNode node, StoreOperations store, WebAccess access, AuditLog audit)
{
    public const string Path = "/api/v1/txn";

    // The number of in-memory copies of a written value: in the request body, the operation and the commit, plus the node's own
    // copies of the commit and the write.
    private const int BodyCopies = 6;

    // The approximate memory for the objects and the result of one condition or operation.
    private const int BytesPerElement = 1024;

    // The approximate processor time for parsing and evaluating one byte of the body, and for encoding one result.
    private const int NanosecondsPerBodyByte = 25;
    private const int TicksPerResult = 10;

    /// <summary>Returns true if a request is addressed to this endpoint. The comparison ignores case, as routing does.</summary>
    public static bool Matches(HttpRequest request) =>
        HttpMethods.IsPost(request.Method) && (request.Path == Path || request.Path == Path + "/");

    public async Task HandleAsync(HttpContext context)
    {
        var (txn, error, bodyBytes) = await ParseAsync(context);
        if (txn is null)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, error!);
            return;
        }
        var user = WebAccess.GetUser(context);
        var written = GetWrittenKeys(txn.ThenOperations.Concat(txn.ElseOperations));
        var mayWrite = written.Length > 0;
        var outcome = AuditWriter.WasRefused;
        var isAudited = mayWrite && audit.Includes(isAdmin: false);
        if (isAudited)
            await audit.Output.WaitForAuditBacklogAsync(context.RequestAborted);
        try
        {
            if (!await AuthorizeAsync(context, txn, mayWrite, OnForbiddenKey))
                return;
            var size = EstimateSize(txn);
            await RequestAccount.Of(context).GrowToAsync(GetMemoryBytes(txn, bodyBytes, size), bodyBytes);
            if (mayWrite)
                RequestAccount.Of(context).BeginWrite();
            var result = await ExecuteAsync(size);
            await RespondAsync(context, txn, result);
        }
        catch (FirecloudException e)
        {
            await JsonResponses.WriteFailureAsync(context, e);
        }
        catch (ObjectDisposedException) when (outcome == AuditWriter.WasRefused && !store.IsOpen)
        {
            await JsonResponses.WriteShutdownAsync(context);
        }
        finally
        {
            if (isAudited && outcome == AuditWriter.WasRefused)
                Audit();
        }

        // Writes the audit entry before the response is sent, so that a slow client cannot delay the entry.
        async Task<TxnResult> ExecuteAsync(TxnSize size)
        {
            try
            {
                var result = await RunAsync(context, txn, bodyBytes, size);
                outcome = AuditWriter.Ran;
                written = GetWrittenKeys(txn.GetBranch(result.Succeeded));
                return result;
            }
            catch (Exception e)
                when (e is not (FirecloudRefusedException or OperationCanceledException or ObjectDisposedException))
            {
                outcome = AuditWriter.MayHaveRun;
                throw;
            }
            finally
            {
                if (isAudited && outcome != AuditWriter.WasRefused)
                    Audit();
            }
        }

        void OnForbiddenKey(byte[] key)
        {
            isAudited = audit.Kind != AuditKind.Off;
            written = [key];
        }

        void Audit()
        {
            var connection = context.Connection;
            var address = connection.RemoteIpAddress is { } ip ? new IPEndPoint(ip, connection.RemotePort) : null;
            WebAccess.MarkAudited(context);
            audit.LogCommand(user, address, $"POST {Path}", written, outcome);
        }
    }

    private static async Task<(Txn? Txn, string? Error, long BodyBytes)> ParseAsync(HttpContext context)
    {
        using var body = new MemoryStream((int)(context.Request.ContentLength ?? 0));
        await context.Request.Body.CopyToAsync(body, context.RequestAborted);
        Txn? txn = null;
        string? error = null;
        var cost = TimeSpan.FromTicks(body.Length * NanosecondsPerBodyByte / TimeSpan.NanosecondsPerTick);
        var account = RequestAccount.Of(context);
        await account.RunStepAsync(cost, () =>
        {
            try
            {
                txn = TxnJson.Parse(body.GetBuffer().AsSpan(0, (int)body.Length));
            }
            catch (FormatException e)
            {
                error = e.Message;
            }
            return Task.CompletedTask;
        });
        return (txn, error, body.Length);
    }

    // Authorizes both the success and the failure branch up front, because the branch is chosen only after the keys are locked.
    private async Task<bool> AuthorizeAsync(HttpContext context, Txn txn, bool mayWrite, Action<byte[]> onForbiddenKey)
    {
        var user = WebAccess.GetUser(context);
        var required = mayWrite ? AccessLevel.Write : AccessLevel.Read;
        if (AccessPolicy.Authorize(user, required) != AccessDecision.Allowed)
        {
            await access.DenyAsync(context, required);
            return false;
        }
        foreach (var (list, index, key) in GetKeys(txn))
        {
            if (AccessPolicy.Authorize(user, required, LockNames.TrimPrefix(key.Span).ToArray()) == AccessDecision.Allowed)
                continue;
            onForbiddenKey(LockNames.TrimPrefix(key.Span).ToArray());
            await DenyAsync($"the key or lock at $.{list}[{index}]");
            return false;
        }
        // The transaction runs with the rights of the node, so each range must lie within one prefix of the user.
        foreach (var (list, index, range) in GetRanges(txn))
        {
            if (user.Prefixes.Count == 0 || user.Scope.GetParts(range).Any(part => part == range))
                continue;
            onForbiddenKey(Describe(range));
            await DenyAsync($"the whole range at $.{list}[{index}]");
            return false;
        }
        return true;

        Task DenyAsync(string subject) =>
            JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status403Forbidden,
                $"User {user.Name} does not have permission to access {subject}. Nothing was written. See firecloud.security.users."
            );
    }

    private TxnSize EstimateSize(Txn txn)
    {
        var keys = GetKeys(txn).Select(element => element.Key).ToHashSet();
        if (Transaction.ValidateKeyCount(keys.Count) is { } refusal)
            throw ResultConverter.GetException(refusal, CancellationToken.None)!;
        var expected = TxnSize.Estimate(txn, keys, node.LargeValues);
        expected.Validate(node.Limits);
        // The size of a listing is unknown, so it reserves the most that it may return.
        if (txn.ThenOperations.Concat(txn.ElseOperations).Any(step => step.Range?.Action == RangeAction.List))
            expected = expected with { ReturnedBytes = TxnSize.GetReturnedLimit(node.Limits) };
        return expected with { ReadBytes = expected.ReadBytes + keys.Count * LargeValueSizes.MinBytes };
    }

    // If the values that the transaction reads exceed its memory reservation, it is aborted and retried once with the maximum
    // reservation. It therefore never commits without enough memory for its response.
    private async Task<TxnResult> RunAsync(HttpContext context, Txn txn, long bodyBytes, TxnSize reserved)
    {
        var account = RequestAccount.Of(context);
        var limits = node.Limits;
        var mayLock = AccessPolicy.Authorize(WebAccess.GetUser(context), AccessLevel.Write) == AccessDecision.Allowed;
        var maxReadBytes = reserved.ReadBytes;
        var reads = new TransactionReads(bytes => bytes <= maxReadBytes);
        var hasOutgrown = false;
        try
        {
            var restrictions = new TxnRestrictions(mayLock, reads.OnRead, BeforeCommit, TxnSize.GetReturnedLimit(limits));
            return await ConditionalTransactions.ExecuteAsync(
                store.WithFlow(account.Flow),
                txn,
                restrictions,
                context.RequestAborted
            );
        }
        catch (FirecloudRefusedException) when (hasOutgrown && reserved.ReadBytes < TxnSize.GetReadLimit(limits))
        {
            reserved = reserved with { ReadBytes = TxnSize.GetReadLimit(limits) };
        }
        await account.GrowToAsync(GetMemoryBytes(txn, bodyBytes, reserved), bodyBytes);
        return await RunAsync(context, txn, bodyBytes, reserved);

        void BeforeCommit(TxnResult result)
        {
            var actual = new TxnSize(reads.Bytes, TxnSize.GetReturnedBytes(txn, result));
            actual.Validate(limits);
            hasOutgrown = reads.HasLostValue;
            if (hasOutgrown)
            {
                throw new FirecloudRefusedException(
                    RefusalReason.Busy,
                    $"The values of the transaction's keys temporarily exceeded {reserved.ReadBytes} bytes. Nothing was written. "
                        + "Try again, or split the transaction."
                );
            }
            account.GrowTo(GetMemoryBytes(txn, bodyBytes, actual));
        }
    }

    private static long GetMemoryBytes(Txn txn, long bodyBytes, TxnSize size) =>
        BodyCopies * bodyBytes + BytesPerElement * GetElements(txn).Count() + size.MemoryBytes;

    private static Task RespondAsync(HttpContext context, Txn txn, TxnResult result)
    {
        var structuredBytes = TxnSize
            .GetReturned(txn, result)
            .Sum(entry => entry.Type != EntryType.String ? entry.StoredBytes.Length : 0);
        var cost = RequestAccount.GetEncodingCost(structuredBytes) + TimeSpan.FromTicks(result.Entries.Count * TicksPerResult);
        var account = RequestAccount.Of(context);
        return account.RunStepAsync(cost, () =>
            JsonResponses.WriteAsync(context, StatusCodes.Status200OK, json => TxnJson.WriteResult(json, txn, result))
        );
    }

    private static IEnumerable<(string List, int Index, Key Key, KeyRange? Range)> GetElements(Txn txn) =>
        txn
            .Conditions.Select((condition, i) => ("if", i, condition.Key, condition.Range))
            .Concat(txn.ThenOperations.Select((step, i) => ("then", i, step.Key, step.Range?.Keys)))
            .Concat(txn.ElseOperations.Select((step, i) => ("else", i, step.Key, step.Range?.Keys)));

    private static IEnumerable<(string List, int Index, Key Key)> GetKeys(Txn txn) =>
        GetElements(txn).Where(each => each.Range is null).Select(each => (each.List, each.Index, each.Key));

    private static IEnumerable<(string List, int Index, KeyInterval Range)> GetRanges(Txn txn) =>
        GetElements(txn).Where(each => each.Range is not null).Select(each => (each.List, each.Index, each.Range!.Remaining));

    private static byte[][] GetWrittenKeys(IEnumerable<TxnOperation> steps) =>
        [
            .. steps
                .Where(step => !step.Operation.IsGet)
                .Select(step => step.Range is { } range ? Describe(range.Keys.Remaining) : step.Key.Bytes)
                .Distinct(BytesComparer.Instance),
        ];

    private static byte[] Describe(KeyInterval range) =>
        [.. "range["u8, .. range.Start, (byte)',', .. range.End ?? [], (byte)')'];
}
