using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Wraps the delegate with which a stream command reads or edits its stream in a collection operation.</summary>
internal static class StreamOperations
{
    /// <summary>Returns the cluster time. Call it inside an operation, which can run long after it was planned.</summary>
    /// <remarks>The result is the time's lower bound, because an ID in the future would raise all later stream IDs.</remarks>
    public static long GetNowMs(this CommandCall call) => call.Server.Node.ClusterTime.EarliestMs;

    public static CollectionOperation CreateRead(Action<StreamTree> read) =>
        CollectionOperation.Read(ValueKind.Stream, tree => read(new StreamTree((TreeCollection)tree)));

    public static CollectionOperation CreateEdit(Action<StreamTree> edit) => CollectionOperation.EditStream(edit);

    /// <summary>Applies a function to the command's stream, unless the arguments are invalid.</summary>
    public static ResponseWriter Run(this StreamArguments arguments, Func<StreamTree, StreamResponse> run)
    {
        if (arguments.Error is { } error)
            return Responses.Fail(error);
        var call = arguments.Call;
        var result = StreamResponse.Null;
        call.ReleaseElements = () => result = StreamResponse.Null;
        var operation = call.Spec.Flags.HasFlag(CommandFlags.Write) ? CreateEdit(Apply) : CreateRead(Apply);
        var request = call.Submit(call[call.Spec.Keys.First], operation);
        return Responses.RespondTo(request, (writer, _) => result.WriteTo(writer));

        void Apply(StreamTree stream) => result = run(stream);
    }

    /// <summary>Applies a function to the command's stream, or responds with the given error if it does not exist.</summary>
    public static ResponseWriter RunIfExists(
        this StreamArguments arguments,
        Func<StreamTree, StreamResponse> run,
        string error = "ERR no such key"
    ) => arguments.Run(stream => stream.Exists ? run(stream) : StreamResponse.Error(error));
}
