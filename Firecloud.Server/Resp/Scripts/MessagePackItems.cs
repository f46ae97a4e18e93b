using System.Buffers;
using Firecloud.Actors.Settings;
using KeraLua;
using MessagePack;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Converts between MessagePack and the flat lists of items that cmsgpack.lua uses.</summary>
/// <remarks>
/// Strings, Booleans and floating-point numbers stand for themselves. The integer -1 is nil, n ≥ 0 starts an array of n values,
/// and -2 - n starts a map of n pairs.
/// </remarks>
/// <param name="thread">The thread of the script.</param>
/// <param name="settings">The limits of the script.</param>
/// <param name="reserve">Throws if the Lua state cannot grow by the given number of bytes.</param>
internal sealed class MessagePackItems(Lua thread, ScriptSettings settings, Action<long> reserve)
{
    private const int Nil = -1;
    private const int EmptyMap = -2;

    /// <summary>Encodes the list on top of the stack.</summary>
    /// <exception cref="ScriptStoppedException">The result exceeds the memory limit.</exception>
    public byte[] Encode()
    {
        var buffer = new ArrayBufferWriter<byte>();
        var writer = new MessagePackWriter(buffer);
        var count = thread.RawLen(-1);
        for (var i = 1; i <= count; i++)
        {
            WriteItem(ref writer, thread.RawGetInteger(-1, i));
            thread.Pop(1);
            writer.Flush();
            if (buffer.WrittenCount > settings.MaxMemoryBytes)
                throw LuaInterpreter.CreateMemoryError(settings);
        }
        return buffer.WrittenSpan.ToArray();
    }

    /// <summary>Pushes the list of items, or an error message, and then the number of bytes that were read.</summary>
    /// <param name="input">The encoded values.</param>
    /// <param name="maxValues">The maximum number of values to read, without the contents of arrays and maps.</param>
    /// <exception cref="ScriptStoppedException">The result exceeds the memory limit.</exception>
    public void Decode(byte[] input, long maxValues)
    {
        var reader = new MessagePackReader(input);
        thread.NewTable();
        try
        {
            var count = 0;
            for (var values = 0; values < maxValues && !reader.End; values++)
            {
                for (var remaining = 1L; remaining > 0; remaining--)
                {
                    reserve(0);
                    remaining += PushItem(ref reader);
                    thread.RawSetInteger(-2, ++count);
                }
            }
        }
        catch (Exception e)
            when (e is EndOfStreamException or OverflowException or ArgumentException or MessagePackSerializationException)
        {
            thread.Pop(1);
            thread.PushString(e is MessagePackSerializationException ? "Bad data format in input." : "Missing bytes in input.");
        }
        thread.PushInteger(reader.Consumed);
    }

    // Uses the shortest encoding that is exact, as Redis does.
    private static void WriteNumber(ref MessagePackWriter writer, double number)
    {
        if (double.IsInteger(number) && number >= long.MinValue && number < long.MaxValue)
            writer.Write((long)number);
        else if ((float)number == number)
            writer.Write((float)number);
        else
            writer.Write(number);
    }

    private void WriteItem(ref MessagePackWriter writer, LuaType type)
    {
        if (type == LuaType.String)
            writer.WriteString(thread.ToBuffer(-1, callMetamethod: false));
        else if (type == LuaType.Boolean)
            writer.Write(thread.ToBoolean(-1));
        else if (!thread.IsInteger(-1))
            WriteNumber(ref writer, thread.ToNumber(-1));
        else if ((int)thread.ToInteger(-1) is var header && header == Nil)
            writer.WriteNil();
        else if (header >= 0)
            writer.WriteArrayHeader(header);
        else
            writer.WriteMapHeader(EmptyMap - header);
    }

    // Returns the number of values that the item contains.
    private long PushItem(ref MessagePackReader reader)
    {
        switch (reader.NextMessagePackType)
        {
            case MessagePackType.Array:
                var length = reader.ReadArrayHeader();
                thread.PushInteger(length);
                return length;
            case MessagePackType.Map:
                var pairs = reader.ReadMapHeader();
                thread.PushInteger(EmptyMap - pairs);
                return 2L * pairs;
            case MessagePackType.String:
                var text = reader.ReadStringSequence()!.Value;
                reserve(text.Length);
                thread.PushBuffer(text.ToArray());
                return 0;
            case MessagePackType.Boolean:
                thread.PushBoolean(reader.ReadBoolean());
                return 0;
            case MessagePackType.Nil:
                reader.ReadNil();
                thread.PushInteger(Nil);
                return 0;
            default:
                thread.PushNumber(reader.ReadDouble()); // This rejects binary values and extensions, as Redis does.
                return 0;
        }
    }
}
