"""Downloads a small language model from Hugging Face, and writes it in llama.cpp's format GGUF. Usage: model.py OUT.gguf"""

import json
import pathlib
import struct
import sys
import tempfile

import gguf
import huggingface_hub
import numpy

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
FILES = ["config.json", "tokenizer.json", "tokenizer_config.json", "model.safetensors"]


def main(out):
    with tempfile.TemporaryDirectory() as folder:
        paths = [pathlib.Path(huggingface_hub.hf_hub_download(MODEL, name, local_dir=folder)) for name in FILES]
        config, tokenizer, tokenizer_config = (json.loads(path.read_text()) for path in paths[:3])
        unfinished = out.with_suffix(".part")
        writer = gguf.GGUFWriter(unfinished, "llama")
        add_shape(writer, config)
        add_tokenizer(writer, config, tokenizer)
        writer.add_chat_template(tokenizer_config["chat_template"])
        add_weights(writer, config, paths[3].read_bytes())
        writer.write_header_to_file()
        writer.write_kv_data_to_file()
        writer.write_tensors_to_file()
        writer.close()
        unfinished.rename(out)


def add_shape(writer, config):
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(config["num_attention_heads"])
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_rope_freq_base(config["rope_theta"])
    writer.add_rope_dimension_count(config["hidden_size"] // config["num_attention_heads"])
    writer.add_vocab_size(config["vocab_size"])


def add_tokenizer(writer, config, tokenizer):
    vocabulary = tokenizer["model"]["vocab"]
    tokens = sorted(vocabulary, key=vocabulary.get)
    special = {token["content"] for token in tokenizer["added_tokens"]}
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(tokens)
    writer.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
    writer.add_token_merges([pair if isinstance(pair, str) else " ".join(pair) for pair in tokenizer["model"]["merges"]])
    writer.add_bos_token_id(config["bos_token_id"])
    writer.add_eos_token_id(config["eos_token_id"])
    writer.add_add_bos_token(False)


def add_weights(writer, config, safetensors):
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    heads_of = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    for name, weights in read_tensors(safetensors):
        if heads := heads_of.get(name.split(".")[-2]):
            # llama.cpp expects the two halves of each head's rows interleaved.
            weights = weights.reshape(heads, 2, -1, weights.shape[1]).swapaxes(1, 2).reshape(weights.shape)
        name = names.get_name(name, try_suffixes=(".weight",))
        if weights.ndim == 1:
            writer.add_tensor(name, weights)
        else:
            eight_bits = gguf.GGMLQuantizationType.Q8_0
            writer.add_tensor(name, gguf.quants.quantize(weights, eight_bits), raw_dtype=eight_bits)


def read_tensors(safetensors):
    """Yields the names and values of tensors in bfloat16. numpy lacks this type, which is the upper half of a float32."""
    (header_bytes,) = struct.unpack_from("<Q", safetensors)
    header = json.loads(safetensors[8 : 8 + header_bytes])
    header.pop("__metadata__", None)
    for name, tensor in header.items():
        start, end = tensor["data_offsets"]
        halves = numpy.frombuffer(safetensors, numpy.uint16, (end - start) // 2, 8 + header_bytes + start)
        yield name, (halves.astype(numpy.uint32) << 16).view(numpy.float32).reshape(tensor["shape"])


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
