using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.PubSub;

/// <summary>A client's query that collects the Pub/Sub subscriptions from all other members.</summary>
/// <param name="query">The query. Its nonce is replaced.</param>
/// <param name="unresponsive">
/// The members that have not responded to the earlier queries of the same command. They are skipped, so that each of them delays
/// the command only once. The survey adds to the set.
/// </param>
internal sealed class SubscriptionSurvey(SubscriptionQuery query, HashSet<(CellExchange Cell, int Member)> unresponsive)
{
    public SubscriptionQuery Query { get; set; } = query;

    public HashSet<(CellExchange Cell, int Member)> Unresponsive => unresponsive;

    public HashSet<(CellExchange Cell, int Member)> Awaited { get; } = [];

    public List<SubscriptionResult> Pages { get; } = [];

    public long StartedMs { get; set; }

    public long SentMs { get; set; }

    /// <summary>
    /// Gets the task completion source, whose result has one page of subscriptions from each member that responded in time.
    /// </summary>
    public TaskCompletionSource<List<SubscriptionResult>> Completion { get; } =
        new(TaskCreationOptions.RunContinuationsAsynchronously);
}

/// <summary>Sends subscription queries to the reachable members of all cells and collects their reports.</summary>
/// <param name="router">The source of the members and of their link states.</param>
/// <param name="firstNonce">The initial query nonce, which must be different after each restart of the node.</param>
internal sealed class SubscriptionSurveys(PublishRouter router, ulong firstNonce)
{
    /// <summary>The maximum time for which a survey waits, in milliseconds.</summary>
    public const int TimeoutMs = 1000;

    /// <summary>
    /// The time after which a query is retransmitted and the survey stops waiting for suspected members, in milliseconds.
    /// </summary>
    public const int RetryMs = 200;

    private readonly Dictionary<ulong, SubscriptionSurvey> _pending = [];
    private ulong _nonce = firstNonce;

    /// <summary>Gets the queries to send. The caller must clear the list.</summary>
    public List<(CellExchange Cell, int Member, SubscriptionQuery Query)> Output { get; } = [];

    public bool IsIdle => _pending.Count == 0;

    public void Start(SubscriptionSurvey survey, long nowMs)
    {
        survey.Query = survey.Query with { Nonce = ++_nonce };
        survey.StartedMs = nowMs;
        foreach (var cell in router.Others.Append(router.Home))
            survey.Awaited.UnionWith(cell.Outbox.Reachable.Select(member => (cell, member)));
        survey.Awaited.ExceptWith(survey.Unresponsive);
        _pending[_nonce] = survey;
        Send(survey, nowMs);
        CompleteIfDone(survey);
    }

    public void OnReport(CellExchange cell, SubscriptionReport report)
    {
        if (!_pending.TryGetValue(report.Nonce, out var survey) || !survey.Awaited.Remove((cell, report.From)))
            return;
        survey.Pages.Add(report.Result);
        CompleteIfDone(survey);
    }

    public void OnTick(long nowMs)
    {
        foreach (var survey in _pending.Values.Where(survey => nowMs - survey.SentMs >= RetryMs).ToArray())
        {
            var isLate = nowMs - survey.StartedMs >= TimeoutMs;
            survey.Unresponsive.UnionWith(survey.Awaited.Where(a => isLate || !a.Cell.Outbox.Responsive.Contains(a.Member)));
            survey.Awaited.ExceptWith(survey.Unresponsive);
            Send(survey, nowMs);
            CompleteIfDone(survey);
        }
    }

    /// <summary>Completes all pending subscription queries with the responses received so far.</summary>
    public void CompleteAll()
    {
        foreach (var survey in _pending.Values)
            survey.Completion.SetResult(survey.Pages);
        _pending.Clear();
    }

    private void Send(SubscriptionSurvey survey, long nowMs)
    {
        survey.SentMs = nowMs;
        foreach (var (cell, member) in survey.Awaited.Where(a => a.Cell.Outbox.Reachable.Contains(a.Member)))
            Output.Add((cell, member, survey.Query));
    }

    private void CompleteIfDone(SubscriptionSurvey survey)
    {
        if (survey.Awaited.Count == 0 && _pending.Remove(survey.Query.Nonce))
            survey.Completion.SetResult(survey.Pages);
    }
}
