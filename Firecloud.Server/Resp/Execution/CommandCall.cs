using System.Text;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Limits;
using Firecloud.Server.Ranges;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>An invocation of a Redis command by a client, with the context that is needed to execute it.</summary>
/// <param name="Client">The client that sent the command.</param>
/// <param name="Spec">The definition of the command.</param>
/// <param name="Arguments">
/// The command name followed by its arguments. The count is checked against the command's arity before the command runs.
/// </param>
internal sealed record CommandCall(IClientContext Client, CommandSpec Spec, byte[][] Arguments)
{
    private const int MaxUnmeasuredArguments = 16;
    private const int MaxUnmeasuredKeys = 64;
    private const int MaxUnmeasuredValueBytes = 16 * 1024;

    // Sorting this many arguments takes about 1 ms, which is a client's whole time slice.
    private const int MaxInlineArguments = 4096;

    // Stands in for an empty or oversized key. Such a request is always refused, so this placeholder is never sent.
    private static readonly Key PlaceholderKey = new([0]);

    private static readonly OperationResult Skipped = new(ResultKind.Done) { Outcome = Outcome.NotMatched };

    private RespRequest? _lastRequest;
    private string? _violation;

    /// <summary>Gets or sets the response, which is valid after the command's operations have completed.</summary>
    public ResponseWriter Response { get; set; } = static _ => { };

    /// <summary>Gets or sets the database of the command. Planning a SELECT changes it to that of the next command.</summary>
    public int Database { get; set; } = Client.Session.Database;

    /// <summary>Gets or sets the databases that the command writes, or null if it uses only <see cref="Database"/>.</summary>
    public int[]? WrittenDatabases { get; set; }

    /// <summary>True if the command runs as part of an EXEC.</summary>
    public bool IsInExec { get; set; }

    /// <summary>Gets the first of the command's operations, which form a linked list.</summary>
    public RespRequest? FirstRequest { get; private set; }

    public IEnumerable<RespRequest> Requests
    {
        get
        {
            for (var request = FirstRequest; request is not null; request = request.Next)
                yield return request;
        }
    }

    /// <summary>Gets or sets the action that frees the popped elements that are kept for the response.</summary>
    public Action? ReleaseElements { get; set; }

    /// <summary>Gets or sets the message that the command publishes, or null.</summary>
    public PendingMessage? Message { get; set; }

    /// <summary>Gets or sets the object that executes this command in a transaction, or null if there is none yet.</summary>
    public StoreCommand? Command { get; set; }

    /// <summary>Gets or sets the commands of an EXEC that have not yet been written to the audit log.</summary>
    public IReadOnlyList<CommandCall>? Queued { get; set; }

    /// <summary>True if CLIENT TRACKING applies to the keys that the command reads.</summary>
    public bool TracksReads { get; set; }

    /// <summary>True if a script has called the command. The script's limits then apply to the response size.</summary>
    public bool IsInScript { get; init; }

    /// <summary>True if the command is neither called by a script nor queued after MULTI.</summary>
    public bool IsOutsideTransaction => !IsInScript && Session.Transaction is null;

    /// <summary>True if the command processes so many elements that it is expected to take milliseconds.</summary>
    public bool IsLong { get; set; }

    /// <summary>Gets or sets the time spent evaluating the command in transactions.</summary>
    public TimeSpan RunTime { get; set; }

    /// <summary>The error with which the command was rejected before its handler ran, or null.</summary>
    public string? Rejection { get; set; }

    /// <summary>Gets the refusal code that <see cref="Fail"/> recorded if the command was definitely not applied.</summary>
    public RefusalCode Refusal { get; private set; }

    /// <summary>
    /// Gets or sets the command's outcome (done, refused or unknown), or null if the command has not completed.
    /// </summary>
    public ResultKind? Result { get; set; }

    /// <summary>True if the command was rejected, so that it has changed nothing.</summary>
    public bool IsRejected => Rejection is not null;

    /// <summary>
    /// The keys and channels that a script has written in its latest complete run, or null if there is no such run.
    /// </summary>
    public IReadOnlyList<byte[]>? WrittenKeys { get; set; }

    /// <summary>
    /// Gets the keys or channels that the command may have written, or null if it does not write. The list is empty if any key
    /// may have changed.
    /// </summary>
    public IEnumerable<byte[]>? ChangedKeys =>
        Spec.HasChannel ? Arguments.Skip(1).Take(1)
        : Spec.Flags.HasFlag(CommandFlags.Write) ? Spec.Keys.GetKeys(Arguments)
        : WrittenKeys is { Count: > 0 } ? WrittenKeys
        : null;

    /// <summary>Gets the node's Redis protocol server.</summary>
    public ServerContext Server => Client.Server;

    /// <summary>Gets the session state of the client.</summary>
    public RespSession Session => Client.Session;

    /// <summary>Gets the topology if the client uses the Redis Cluster listener, and null otherwise.</summary>
    public ClusterTopology? Topology => Session.IsCluster ? Server.Topology : null;

    /// <summary>Gets the client's resource account. Command handlers use <see cref="RunStepsAsync"/> instead.</summary>
    public ClientAccount Account => Client.Account;

    /// <summary>Gets the number of arguments, including the command name.</summary>
    public int Count => Arguments.Length;

    /// <summary>True if this is an admin command, which requires the admin permission and is written to the audit log.</summary>
    public bool IsAdmin =>
        Spec.Flags.HasFlag(CommandFlags.Admin)
        || (Spec.AdminSubcommands.Count > 0 && Count > 1 && Spec.AdminSubcommands.Any(name => Is(1, name)));

    // True for a read-only multi-key command such as MGET, which costs no more than a small pipeline of GET commands.
    private bool ReadsOnlyKeys => Spec.Keys.Last < 0 && Spec.Flags.HasFlag(CommandFlags.ReadOnly);

    /// <summary>Gets the argument at the given index. Index 0 is the command name.</summary>
    public byte[] this[int index] => Arguments[index];

    /// <summary>Returns the argument at the given index, decoded as UTF-8.</summary>
    public string Text(int index) => Encoding.UTF8.GetString(Arguments[index]);

    /// <summary>Returns true if the argument at the given index equals the word, ignoring ASCII case.</summary>
    public bool Is(int index, string word) => Is(Arguments[index], word);

    /// <summary>Returns true if the argument equals the word, ignoring ASCII case.</summary>
    public static bool Is(ReadOnlySpan<byte> argument, string word) => Ascii.EqualsIgnoreCase(argument, word);

    /// <summary>Parses the argument at the given index as a 64-bit integer.</summary>
    public bool TryGetInteger(int index, out long number) => RespNumber.TryParse(Arguments[index], out number);

    /// <summary>Returns the stored key for a valid name in the command's database.</summary>
    public Key ToKey(byte[] name) => new(DatabaseKeys.ToKey(Database, name));

    /// <summary>Returns the memory size of the arguments, in bytes.</summary>
    public long GetSize() => Arguments.Sum(static argument => (long)argument.Length + RespParser.ArgumentOverheadBytes);

    /// <summary>Classifies the processor time needed to plan, evaluate or respond to the command.</summary>
    /// <param name="valueBytes">An upper bound for the size of the values that are processed.</param>
    public StepCost GetStepCost(long valueBytes = 0) =>
        Count > MaxInlineArguments || IsLong ? StepCost.High
        : Count > (ReadsOnlyKeys ? MaxUnmeasuredKeys : MaxUnmeasuredArguments) || valueBytes > MaxUnmeasuredValueBytes
            ? StepCost.Normal
        : Spec.Keys.First == 0 || (Spec.Flags & (CommandFlags.Fast | CommandFlags.Write)) == 0 ? StepCost.Normal
        : StepCost.Negligible;

    /// <summary>Runs an action for each item and charges its time to the client. Other clients can run between items.</summary>
    /// <exception cref="TimeoutException">
    /// canRefuse is true, and the wait for processor time timed out or was stopped.
    /// </exception>
    public async Task RunStepsAsync<T>(IEnumerable<T> items, bool canRefuse, Action<T> step)
    {
        foreach (var item in items)
        {
            await Account.PayDebtAsync();
            using (await Account.BeginStepAsync(StepCost.Normal, canRefuse))
                step(item);
        }
    }

    /// <summary>Sets whether the client's later reads leave the eviction order of caches unchanged.</summary>
    public void SetNoTouch(bool isOn) => Account.Flow.IsNoTouch = isOn;

    /// <summary>Creates an object that reads and deletes key ranges with the permissions of the client's user.</summary>
    /// <remarks>Redis Cluster clients send the standard range commands to every primary, and combine the results.</remarks>
    public UserRanges CreateRanges(CancellationToken stop, bool outlastsClient = false) =>
        new(
            Server.Node,
            Session.User!,
            stop,
            outlastsClient ? new(Account.Flow.Principal) { Client = Account.Flow.Client } : Account.Flow
        )
        {
            Database = Database,
            OmittedShards = Topology is { } topology && Spec.Group != "firecloud" ? topology.OtherShards : default,
        };

    /// <summary>
    /// Runs a handler that reads ranges, and converts a refused read to an error response. The handler stops when the server
    /// stops or closes the connection. A handler that only reads also stops soon after the client's input has ended.
    /// </summary>
    public async Task<ResponseWriter> RunOnRangesAsync(Func<CommandCall, UserRanges, Task<ResponseWriter>> run)
    {
        var readsStopped = Spec.Flags.HasFlag(CommandFlags.Write) ? CancellationToken.None : Account.ReadsStopped;
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(Server.Stopping, Account.Terminated, readsStopped);
        try
        {
            return await run(this, CreateRanges(stop.Token));
        }
        catch (RangeRefusedException e)
        {
            return Responses.Fail(RespErrors.FromResult(Spec.Name, e.Result, Server.IsInOutage));
        }
        catch (Exception e)
            when (e is TimeoutException || (e is OperationCanceledException && readsStopped.IsCancellationRequested))
        {
            return Responses.Fail(Responses.NoTurn(this));
        }
    }

    /// <summary>Runs the command's handler, which adds the operations and sets the response.</summary>
    public void Plan()
    {
        Response = Spec.Plan!(this);
        if (_violation is null)
            return;
        FirstRequest = null;
        Fail(OperationResult.Refused(RefusalCode.BadRequest, _violation));
    }

    /// <summary>Plans the command and waits for its operations, for a handler that acts on their results.</summary>
    public async Task PlanAndRunAsync()
    {
        Plan();
        Client.Batch.Add(this);
        await Client.Batch.RunAsync();
    }

    /// <inheritdoc cref="GroupExecutor.RemoveAttachedKeysAsync"/>
    public Task<OperationResult?> RemoveAttachedKeysAsync(byte[] lockName) =>
        Server.Groups.RemoveAttachedKeysAsync(ToKey(lockName).Bytes, Account.Flow);

    /// <summary>Evaluates one of the command's operations. The caller must charge the processor time to the client.</summary>
    /// <param name="request">The request, which receives the result.</param>
    /// <param name="workspace">The transaction's local copy of the keys.</param>
    /// <param name="interrupted">The operation that the previous call suspended and the next call resumes, or null.</param>
    /// <param name="operation">The operation, or null if the command has skipped it.</param>
    /// <returns>Null if the operation is done. Otherwise, pass the result to <see cref="FetchAsync"/> and call again.</returns>
    public Phase? TryRun(RespRequest request, Workspace workspace, ref Operation? interrupted, out Operation? operation)
    {
        operation = interrupted ?? (request.CreateOperation is { } create ? create() : request.Operation);
        if (operation is null)
        {
            request.Result = Skipped;
            return null;
        }
        var phase = workspace.TryRun(request.Key, operation, out request.Result, mustBeShort: !IsLong);
        interrupted = phase is null ? null : operation;
        IsLong |= phase == Phase.LongOperation;
        return phase;
    }

    /// <summary>
    /// Fetches the B-tree pages that a suspended operation needs. The fetch continues even if the client disconnects, because
    /// other commands may need the same pages.
    /// </summary>
    public Task FetchAsync(Phase phase) =>
        phase == Phase.LongOperation ? Task.CompletedTask : Server.Groups.SendAsync(phase, new Flow(Account.Flow.Principal));

    /// <summary>Replaces the response with the error for a result that is refused or unknown.</summary>
    public void Fail(in OperationResult result)
    {
        Result = result.Kind;
        Refusal = result.Kind == ResultKind.Refused ? result.Reason : RefusalCode.None;
        Response = Responses.Fail(
            Queued is not null && result.Reason == RefusalCode.BadRequest
                ? $"EXECABORT Transaction discarded because of: {result.Message}"
                : RespErrors.FromResult(Spec.Name, result, Server.IsInOutage)
        );
    }

    /// <summary>Returns an operation's key, whether the operation may write it, and whether it needs the current value.</summary>
    public KeyUse GetUse(RespRequest request) =>
        new(request.Key, !request.Operation.IsRead, !request.Operation.IsBlind && !Spec.IgnoresValues);

    /// <summary>Adds an operation to the command. A key or value that violates a size limit fails the whole command.</summary>
    /// <param name="key">The key to operate on.</param>
    /// <param name="operation">The operation to perform on the key.</param>
    /// <param name="database">The database of the key, or null for that of the command.</param>
    public RespRequest Submit(byte[] key, Operation operation, int? database = null)
    {
        // Skip the value size check for a collection edit, because the limit applies to each element instead.
        var valueBytes = CollectionEdit.GetEditedType(operation) is null ? operation.Value?.Length ?? 0 : 0;
        return SubmitOrRefuse(
            DatabaseKeys.ToKey(database ?? Database, key),
            operation,
            Server.Node.Limits.Validate(key, valueBytes)
        );
    }

    /// <summary>Adds a write that depends on the results of the command's earlier operations.</summary>
    /// <param name="key">The key that may be written.</param>
    /// <param name="createOperation">
    /// Returns the operation, or null to leave the key unchanged. The operation may depend on whether the key exists, but must
    /// replace or delete its whole value unless the command also reads the key.
    /// </param>
    /// <param name="database">The database of the key, or null for that of the command.</param>
    public RespRequest SubmitDependent(byte[] key, Func<Operation?> createOperation, int? database = null) =>
        SubmitOrRefuse(
            DatabaseKeys.ToKey(database ?? Database, key),
            Operation.Delete(),
            Server.Node.Limits.Validate(key, 0),
            createOperation
        );

    /// <summary>Adds an operation on a lock to the command, as <see cref="Submit"/> does for a data key.</summary>
    /// <param name="name">The name of the lock.</param>
    /// <param name="operation">The operation to perform on the key that stores the lock.</param>
    public RespRequest SubmitToLock(byte[] name, Operation operation)
    {
        var key = LockNames.ToKey(DatabaseKeys.ToKey(Database, name));
        return SubmitOrRefuse(key, operation, Server.Node.Limits.ValidateLock(name, operation.Value?.Length ?? 0));
    }

    private RespRequest SubmitOrRefuse(byte[] key, Operation operation, string? violation, Func<Operation?>? create = null)
    {
        _violation ??= violation;
        var name = violation is null ? new Key(key) : PlaceholderKey;
        var request = new RespRequest(Client.Batch, Spec, name, operation) { CreateOperation = create };
        FirstRequest ??= request;
        _lastRequest?.Next = request;
        _lastRequest = request;
        return request;
    }
}
