using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Validates the database numbers in commands.</summary>
internal static class DatabaseArguments
{
    /// <summary>Returns the error of Redis if the client cannot use a database for the named action, or null.</summary>
    public static string? Validate(CommandCall call, long database, string action) =>
        call.Session.IsCluster && database != 0 ? $"ERR {action} is not allowed in cluster mode"
        : DatabaseKeys.Exists(database) ? null
        : RespErrors.DatabaseOutOfRange;
}
