using System.Runtime.CompilerServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Scripts;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Counts a channel's subscribers on all nodes, because PUBLISH in a script must return that count before the message is sent.
/// The counts are cached per transaction, which is safe because its scripts belong to one user and all arrived before the first
/// count was taken.
/// </summary>
internal sealed class ReceiverCounts
{
    private static readonly ConditionalWeakTable<Workspace, ReceiverCounts> ByWorkspace = [];

    private readonly Dictionary<byte[], int> _byChannel = new(BytesComparer.Instance);
    private readonly HashSet<(CellExchange, int)> _unresponsive = [];

    public static ReceiverCounts For(Workspace workspace) => ByWorkspace.GetValue(workspace, _ => new());

    /// <exception cref="ScriptStoppedException">The receivers cannot be counted.</exception>
    public async ValueTask<int> GetAsync(IClientContext client, byte[] channel)
    {
        if (_byChannel.TryGetValue(channel, out var count))
            return count;
        var query = new SubscriptionQuery(0, SubscriptionQueryKind.Subscribers)
        {
            User = client.Account.Flow.Principal,
            Channels = [channel],
        };
        var survey = client.Server.Node.SurveyAsync(new SubscriptionSurvey(query, _unresponsive), CancellationToken.None);
        // Use a timeout, because the script holds locks and a stopping node may never complete the query.
        var pages = await survey.WaitAsync(
            TimeSpan.FromMilliseconds(client.Server.Node.Settings.RequestTimeoutMs + (2 * SubscriptionSurveys.TimeoutMs))
        );
        using (await client.Account.BeginStepAsync())
            pages.Add(client.Server.Channels.Report(query, maxBytes: 0));
        if (pages.Exists(page => page.HasMore))
            throw new ScriptStoppedException(
                "The user has too many pattern subscriptions to count the receivers of PUBLISH in a script. "
                    + "Start the patterns with longer fixed text, or do not use the result of the call."
            );
        var total = pages.Sum(page => page.Counts.Sum());
        _byChannel[channel] = total;
        return total;
    }
}
