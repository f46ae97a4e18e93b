using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Common;

namespace Firecloud.Client;

/// <summary>Validates the cluster configuration that a node sends to a client.</summary>
internal static class ConfigurationParser
{
    /// <summary>Converts a node's configuration response to a <see cref="Configuration"/>.</summary>
    /// <returns>
    /// The configuration, or null if the response contains an invalid member address or an invalid configuration.
    /// </returns>
    public static Configuration? Parse(ConfigurationReply reply)
    {
        var members = new List<Member>();
        foreach (var text in reply.Members)
        {
            if (HostPort.ParseOrGetError(text, out var host, out var port) is not null)
                return null;
            members.Add(ConfigurationReply.IsVacant(host) ? Member.Vacant : new Member(host, port));
        }
        try
        {
            return Configuration.Create(members, reply.Votes, reply.Shards, reply.Epoch);
        }
        catch (ArgumentException)
        {
            return null;
        }
    }
}
